"""Workers with real uv agree on their packages through a real ledger, while the index changes."""

import asyncio
import hashlib
import os
import re
import shutil
import subprocess
import sys
from functools import cache
from importlib.metadata import version
from pathlib import Path

import pytest
from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.domain.definition.project_lines import project_line
from grampus.domain.workflow import Shell, Task
from grampus.errors import OutcomeUnknown
from grampus.ledger.packages.commands import RefreshPackages
from grampus.protocol import Invocation
from grampus.scheduler.workers.package_pins import PackagePins, read_scope
from grampus.sdk.deploying.airflow.file import AirflowFile
from grampus.sdk.deploying.airflow.packages import packages_of
from grampus.sdk.tracing.uv_projects import check_project
from grampus.system.uv_program import find_uv
from grampus.worker.staging.environments import worker_packages
from grampus.worker.staging.environments.dependencies import SharedFolders
from grampus.worker.staging.environments.environment_build import EnvironmentFailed
from tests.support.fakes.package_index import serve_index
from tests.support.samples.checkouts import write_files
from tests.support.samples.wheels import make_wheel
from tests.support.worlds.runs_book import Book

FIRST, SECOND = {"whale-1", "krill-1"}, {"whale-1", "krill-2"}
BACKEND = """
import glob, os, shutil
def build_wheel(folder, *args, **more):
    return os.path.basename(shutil.copy(max(glob.glob("*.whl")), folder))
build_editable = build_wheel
"""


class Cluster:
    def __init__(self, folder, index):
        self.folder, self.index, self.bundle = folder, index, folder / "bundle"
        self.bundle.mkdir()
        self.workers, self.requests = {}, 0

    def deploy(self, *requires):
        self.task = Task("a", Shell("true"), requires=requires)
        self.book = Book(self.task)
        self.book.submit("old")

    def refresh(self):
        self.book.do(RefreshPackages(2, "w", "ann"))
        self.book.submit("new")

    async def propose(self, command):
        return [self.book.do(command)]

    async def read_barrier(self):
        pass

    async def request(self, message, timeout_s):
        self.requests += 1
        return await PackagePins(self, self.book.queries, SystemClock()).answer("w1", message)

    def worker(self, name, index=None, request=None):
        if name not in self.workers:
            folder = self.folder / f"worker {name}"
            env = {"PATH": os.environ["PATH"], **(index or self.index).settings(folder / "cache")}
            request = request or self.request
            self.workers[name] = SharedFolders(folder, env, SystemClock(), str, request=request)
        return self.workers[name]

    async def take(self, worker, run="old", can_pin=True):
        work = Invocation(
            run=run, workflow="w", version=1, task="a", attempt=1, fencing_token=1, spec=b"",
            params=b"{}", tick=0, tz="UTC", bundle=None, inputs={},
            pins=read_scope(self.book.queries, run, 0) if can_pin else None,
        )  # fmt: skip
        taken = await self.worker(worker).take(1, work, self.task, self.bundle, None)
        if taken.environment is None:
            return "its own Python"
        return packages_in(Path(taken.environment.python).parents[1])

    def run(self, *args, **more):
        return asyncio.run(self.take(*args, **more))


def packages_in(environment):
    return {path.stem for path in environment.glob("lib/*/site-packages/*.dist-info")}


@pytest.fixture(scope="module", autouse=True)
def same_installation():
    """Otherwise, each of the many workers would read the metadata of the same libraries."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(worker_packages, "package_paths", cache(worker_packages.package_paths))
        yield


@pytest.fixture
def cluster(tmp_path):
    with serve_index(tmp_path / "index") as index:
        index.release("whale", "1", requires="krill")
        index.release("krill", "1")
        cluster = Cluster(tmp_path, index)
        cluster.deploy("whale")
        yield cluster


def write_project(folder, name, version, requires):
    make_wheel(folder, name, "", version, requires=requires)
    (folder / "backend.py").write_text(BACKEND)
    (folder / "pyproject.toml").write_text(
        '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'
        f'[project]\nname = "{name}"\nversion = "{version}"\ndependencies = ["{requires}"]\n'
    )


def test_a_release_arrives_only_with_a_refresh_and_only_in_new_runs(cluster):
    assert cluster.run("a") == FIRST
    cluster.index.release("krill", "2")
    assert cluster.run("b") == FIRST
    cluster.index.release("krill", "3")  # Neither worker's cached copy of the index has it.
    cluster.refresh()
    assert cluster.run("a", "new") == cluster.run("b", "new") == {"whale-1", "krill-3"}
    requests = cluster.requests
    assert cluster.run("a") == cluster.run("b") == FIRST
    assert cluster.requests == requests


def test_the_loser_of_a_race_installs_the_winners_versions_from_its_own_index(cluster, tmp_path):
    lost_answers = [OutcomeUnknown("the leader has changed")]

    async def overtaken(message, timeout_s):
        if message.pins is not None and lost_answers:
            assert message.pins[0].version == "2"
            assert await cluster.take("a") == FIRST
            shutil.rmtree(cluster.index.folder)
            raise lost_answers.pop()
        return await cluster.request(message, timeout_s)

    with serve_index(shutil.copytree(cluster.index.folder, tmp_path / "mirror")) as mirror:
        mirror.release("krill", "2")
        cluster.worker("b", mirror, overtaken)
        assert cluster.run("b") == FIRST
    assert not lost_answers


def test_environments_from_before_pins_are_kept_if_they_are_first(cluster):
    assert cluster.run("a", can_pin=False) == FIRST
    cluster.index.release("krill", "2")
    assert (cluster.run("b", can_pin=False), cluster.requests) == (SECOND, 0)
    shutil.rmtree(cluster.folder / "worker a/cache")
    assert cluster.run("a") == cluster.run("b") == FIRST
    assert len(list((cluster.folder / "worker a/environments/made").iterdir())) == 1


@pytest.mark.rotates("change")
@pytest.mark.parametrize("change", ["deleted", "replaced", "replaced at its URL"])
def test_a_pinned_file_that_is_gone_fails_with_advice_that_works(cluster, change):
    if "URL" in change:
        cluster.deploy("whale", f"krill @ {cluster.index.url}/krill/krill-1-py3-none-any.whl")
    cluster.run("a")
    file = cluster.index.release("krill", "1", text="other = True")
    if change == "deleted":
        file.unlink()
        cluster.index.release("krill", "2")
    with pytest.raises(EnvironmentFailed, match=r"krill.*grampus packages refresh w$"):
        cluster.run("b")
    cluster.refresh()
    assert cluster.run("b", "new") == (SECOND if change == "deleted" else FIRST)


@pytest.mark.parametrize(
    ("contradiction", "newest_needs"), [("", "idna>=2"), ("idna>=2", "apache-airflow>=3")]
)
def test_a_package_that_is_added_to_a_freeze_of_airflow_fits_it(
    cluster, contradiction, newest_needs
):
    libraries = ("idna", "markupsafe", "pendulum", "sqlalchemy", "old")
    for name in libraries:
        cluster.index.release(name, "1", requires=contradiction if name == "old" else "")
    cluster.index.release("apache_airflow", "2.10.5")
    (cluster.index.folder / "apache_airflow").rename(cluster.index.folder / "apache-airflow")
    cluster.index.release("provider", "1", requires="apache-airflow>=2")
    cluster.index.release("provider", "2", requires=newest_needs)
    lines = ("apache-airflow==2.10.5", *(f"{name}==1" for name in libraries), "provider")
    packages = packages_of(AirflowFile(2, requires=lines), cluster.bundle, [])
    write_files(cluster.bundle, {name: data.decode() for name, data in packages.files.items()})
    cluster.deploy(*packages.requires)
    expected = {"apache_airflow-2.10.5", "provider-1", *(f"{name}-1" for name in libraries)}
    assert cluster.run("a") == cluster.run("b") == expected


def test_a_yanked_release_stays_installable(cluster):
    cluster.run("a")
    new = cluster.index.release("krill", "2")
    links = f'<a href="krill-1-py3-none-any.whl" data-yanked="">a</a><a href="{new.name}">b</a>'
    new.with_name("index.html").write_text(links)
    assert cluster.run("b") == FIRST


@pytest.mark.rotates("is_direct")
@pytest.mark.parametrize("is_direct", [True, False])
def test_a_branch_is_pinned_to_its_commit(cluster, tmp_path, is_direct):
    def commit(version, requires):
        write_project(tmp_path / "seal", "seal", version, requires)
        script = "git init -qb main; git add .; git -c user.name=a -c user.email=a@b commit -qm x"
        subprocess.run(script, shell=True, cwd=tmp_path / "seal", check=True)

    line = f"seal @ git+file://{tmp_path}/seal@main"
    write_project(cluster.bundle, "app", "1", line)
    cluster.deploy(line if is_direct else "./pyproject.toml")
    commit("1", "krill")
    assert cluster.run("a") == {"seal-1", "krill-1"}
    cluster.index.release("krill", "2")
    commit("2", "krill>=2")
    assert cluster.run("b") == {"seal-1", "krill-1"}
    assert b"file:" not in cluster.book.ledger.database.value("SELECT pins FROM package_set")


@pytest.mark.rotates("requires")
@pytest.mark.parametrize(
    "requires", [("./.", "./pyproject.toml"), ("./app-1-py3-none-any.whl",)], ids=str
)
def test_the_dependencies_of_local_packages_are_pinned(cluster, requires):
    write_project(cluster.bundle, "app", "1", "whale")
    cluster.deploy(*requires)
    assert cluster.run("a") == {"app-1", *FIRST}
    cluster.index.release("krill", "2")
    assert cluster.run("b") == {"app-1", *FIRST}


def lock(cluster):
    write_project(cluster.bundle, "app", "1", "krill")
    env = cluster.index.settings(cluster.folder / "cache")
    argv = [find_uv(), "lock", "--python", sys.executable]
    subprocess.run(argv, cwd=cluster.bundle, env=env, check=True)


def lock_as_from_pypi(cluster):
    lock(cluster)
    file = cluster.bundle / "uv.lock"
    # The URLs of its files still point to the test's index.
    text = re.sub('registry = ".*?"', 'registry = "https://pypi.org/simple"', file.read_text())
    file.write_text(text)


def test_a_lock_file_decides_and_packages_beside_it_are_pinned(cluster):
    lock(cluster)
    cluster.index.release("krill", "2")
    cluster.deploy("./uv.lock", "whale")
    assert cluster.run("a") == FIRST
    cluster.index.release("whale", "2", requires="krill")
    assert cluster.run("b") == FIRST
    cluster.refresh()
    assert cluster.run("a", "new") == {"whale-2", "krill-1"}


def test_a_workers_own_python_counts_only_with_the_pinned_versions(cluster, tmp_path):
    cluster.deploy("msgspec")
    cluster.index.release("msgspec", version("msgspec"))
    assert cluster.run("a") == cluster.run("b") == "its own Python"
    shutil.unpack_archive(cluster.index.release("msgspec", "99"), tmp_path / "site", "zip")
    cluster.worker("c")._installed._folders = (str(tmp_path / "site"),)
    assert cluster.run("c") == {f"msgspec-{version('msgspec')}"}


@pytest.mark.parametrize("is_mirror", [True, False])
def test_locked_packages_of_pypi_come_from_the_workers_index_if_it_has_them(
    cluster, tmp_path, is_mirror
):
    lock_as_from_pypi(cluster)
    cluster.index.release("krill", "2")
    cluster.deploy("./.", "./uv.lock")
    if is_mirror:
        cluster.index.folder.rename(tmp_path / "own")
    with serve_index(tmp_path / "own") as own:
        cluster.worker("a", own)
        assert cluster.run("a") == {"app-1", "krill-1"}


@pytest.mark.rotates("name", "table")
@pytest.mark.parametrize(("name", "table"), [("pyproject.toml", "[tool.uv]"), ("uv.toml", "")])
def test_a_project_may_require_another_uv(cluster, name, table):
    lock(cluster)
    with (cluster.bundle / name).open("a") as file:
        file.write(f'{table}\nrequired-version = "==0.0.1"\n')
    (doubt,) = check_project(cluster.bundle, project_line("./uv.lock"))
    assert doubt.endswith("on your PATH")
    cluster.deploy("./uv.lock")
    assert cluster.run("a") == {"krill-1"}


def link(file, has_hash=True):
    fragment = f"#sha256={hashlib.sha256(file.read_bytes()).hexdigest()}" if has_hash else ""
    with file.with_name("index.html").open("a") as page:
        page.write(f'<a href="{file.name}{fragment}">{file.name}</a>')


def release_source(cluster):
    """Adds a source archive of whale 1 to the index."""
    write_project(cluster.folder / "whale-1", "whale", "1", "krill")
    name = cluster.index.folder / "whale/whale-1"
    return Path(shutil.make_archive(name, "gztar", cluster.folder, "whale-1"))


def test_an_index_may_have_hashes_for_only_some_files(cluster):
    link(release_source(cluster))
    link(cluster.index.release("whale", "1", requires="krill"), has_hash=False)
    assert cluster.run("a") == cluster.run("b") == FIRST


@pytest.mark.rotates("late")
@pytest.mark.parametrize("late", ["wheel", "build", "label"])
def test_a_file_that_is_added_to_a_pinned_release_changes_nothing(cluster, late):
    wheel = cluster.index.release("whale", "1", requires="krill")
    link(release_source(cluster) if late == "wheel" else wheel)
    assert cluster.run("a") == FIRST
    new = make_wheel(cluster.folder, "whale", "", "1+cpu" if late == "label" else "1")
    name = "whale-1-2-py3-none-any.whl" if late == "build" else new.name
    link(new.rename(wheel.with_name(name)))
    assert cluster.run("b") == FIRST


def test_a_refresh_replaces_an_environment_from_before_pins(cluster):
    cluster.run("a", can_pin=False)
    cluster.index.release("krill", "2")
    cluster.refresh()
    assert cluster.run("a", "new") == SECOND


def test_a_package_from_a_url_keeps_the_extras_that_others_require(cluster):
    cluster.index.release("seal", "1", requires="whale[food]")
    file = cluster.index.release("whale", "1", 'krill; extra == "food"\nProvides-Extra: food')
    cluster.deploy("seal", f"whale @ {cluster.index.url}/whale/{file.name}")
    assert cluster.run("a") == {"seal-1", *FIRST}


def test_a_mirror_cannot_replace_a_locked_file(cluster, tmp_path):
    link(cluster.index.release("krill", "1"))
    lock_as_from_pypi(cluster)
    cluster.deploy("./uv.lock")
    with serve_index(tmp_path / "own") as own:
        own.release("krill", "1", text="replaced = True")
        cluster.worker("a", own)
        cluster.run("a")
    (module,) = (tmp_path / "worker a/environments/made").rglob("krill.py")
    assert "replaced" not in module.read_text()


def test_a_pinned_package_comes_from_the_index_that_its_project_names(cluster, tmp_path):
    write_project(cluster.bundle, "app", "1", "seal")
    with serve_index(tmp_path / "corp") as corp:
        corp.release("seal", "1+cpu")
        with (cluster.bundle / "pyproject.toml").open("a") as file:
            file.write('[tool.uv.sources]\nseal = {index = "corp"}\n')
            file.write(f'[[tool.uv.index]]\nname = "corp"\nurl = "{corp.url}"\nexplicit = true\n')
        cluster.deploy("./pyproject.toml")
        assert cluster.run("a") == {"seal-1+cpu"}


@pytest.mark.parametrize("case", ["later", "at the same time", "without that version"])
def test_another_platform_gets_the_same_versions_where_it_can(cluster, tmp_path, case):
    async def from_arm(message, timeout_s):
        if message.pins is not None or case != "at the same time":
            assert await cluster.take("a") == FIRST
        return await cluster.request(replace(message, platform="arm"), timeout_s)

    with serve_index(tmp_path / "mirror") as mirror:
        for version in "12":
            mirror.release("whale", version, requires="krill")
        for version in "2" if case == "without that version" else "12":
            mirror.release("krill", version)
        cluster.worker("b", mirror, from_arm)
        assert cluster.run("b") == (SECOND if case == "without that version" else FIRST)
