"""The environment of a folder and its lock, with the real pip and wheels of the test."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from contextlib import ExitStack, closing
from importlib.metadata import version

import pytest

from grampus.tasks.installer import layer
from grampus.tasks.installer.variables import SETTINGS, for_cells, for_installer, pack_settings
from grampus.tasks.notebook.packages.environment import KernelEnvironment
from grampus.tasks.notebook.packages.folder import FolderPackages
from grampus.tasks.notebook.packages.lock import Lock, PackagesFailed, read_lock
from grampus.tasks.notebook.packages.requirements import packages_folder, read_requirements
from tests.support.samples.wheels import make_wheel

ENVIRON = {
    "PATH": os.environ["PATH"],
    SETTINGS: pack_settings({"PIP_NO_INDEX": "1", "PIP_CONFIG_FILE": os.devnull}),
}


def shell(env, command, cwd=None):
    return subprocess.run(
        command, shell=True, cwd=cwd, env=env.variables(ENVIRON), text=True,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
    ).stdout.strip()  # fmt: skip


@pytest.fixture
def open_copy(tmp_path):
    """Returns the packages of the folder `a` in a copy, and the output of its installer."""

    def open_(name):
        output, root = [], tmp_path / name / "files"
        (root / "a").mkdir(parents=True, exist_ok=True)
        packages = FolderPackages(root, root / "a", root.with_name("own"), ENVIRON, output.append)
        stack.enter_context(closing(packages)).create()
        return packages, output

    with ExitStack() as stack:
        yield open_


def test_an_empty_environment_sees_the_workers_packages_and_needs_no_installer(open_copy):
    packages, output = open_copy("w1")
    assert not packages.install()
    assert (output, os.listdir(packages.folder)) == ([], [])
    code = "import grampus, msgspec, sys; print(sys.prefix)"
    assert shell(packages.environment, f"python -c '{code}'") == str(packages.environment.place)


@pytest.mark.parametrize("has_pip", [True, False])
def test_pip_leaves_the_workers_packages_alone(tmp_path, monkeypatch, has_pip):
    worker = tmp_path / "worker"
    shutil.unpack_archive(make_wheel(tmp_path, "whale", "sound = 1"), worker, "zip")
    before = {path: path.read_bytes() for path in worker.rglob("*") if path.is_file()}
    if not has_pip:
        pytest.importorskip("ensurepip")
        monkeypatch.setattr(layer, "find_spec", lambda name: None)
    env = KernelEnvironment(tmp_path / "an env", layer.Base.own()._replace(sites=[str(worker)]))
    env.create()
    wheel = make_wheel(tmp_path, "whale", "sound = 2", "2.0")
    assert "outside environment" in shell(env, "python -m pip uninstall -y whale")
    assert "Successfully installed whale-2.0" in shell(env, f"pip install -U {wheel}")
    assert shell(env, "python -B -c 'import whale; print(whale.sound)'") == "2"
    assert {path: path.read_bytes() for path in worker.rglob("*") if path.is_file()} == before


def test_a_build_does_not_see_the_workers_packages(open_copy):
    packages, _ = open_copy("w1")
    (packages.folder / "pyproject.toml").write_text(
        '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'
    )
    (packages.folder / "backend.py").write_text("import msgspec")
    assert "No module named 'msgspec'" in shell(
        packages.environment, "pip install -v .", packages.folder
    )


def test_another_copy_gets_the_same_versions(open_copy):
    first, output = open_copy("w1")
    wheels, lock = first.folder / "wheels", first.folder / "packages.lock"
    make_wheel(wheels, "whale", "v = 1")
    make_wheel(wheels, "krill", "v = 1")
    make_wheel(first.folder / "own", "seal", "v = 1")
    listed = f"\ufeff--find-links wheels\r\nwhale  # big\r\nmsgspec=={version('msgspec')}\r\n"
    if shutil.which("uv"):  # It does not look behind an environment.
        listed = listed.partition("msgspec")[0]
    (first.folder / "requirements.txt").write_text(listed)
    assert first.install()
    assert "whale" in "".join(output)
    lock.write_text(lock.read_text() + "# for the charts\nKrill == 1.0\n")  # A colleague's.
    shell(first.environment, "pip install own/seal-1.0-py3-none-any.whl", first.folder)
    assert first.record()
    assert lock.read_text().splitlines()[2:] == [
        "# for the charts",
        "krill==1.0",
        "./own/seal-1.0-py3-none-any.whl  # seal==1.0",
        "whale==1.0",
    ]

    make_wheel(wheels, "whale", "v = 2", "2.0")
    second, output = open_copy("w2")
    shutil.copytree(first.folder, second.folder, dirs_exist_ok=True)
    assert second.install()
    code = "import krill, seal, whale; print(krill.v, seal.v, whale.v)"
    assert shell(second.environment, f"python -c '{code}'") == "1 1 1"
    assert (second.folder / lock.name).read_text() == lock.read_text()
    output.clear()
    assert not second.install()
    assert output == []

    # Newer requirements replace a version, even one that is gone. A line that is removed goes.
    text = lock.read_text().replace("krill==1.0\n", "").replace("whale==1.0", "whale==0.9")
    (second.folder / lock.name).write_text(text)
    (second.folder / "requirements.txt").write_text("-f wheels\nwhale>=2\n")
    assert second.install()
    assert "No module named 'krill'" in shell(second.environment, f"python -c '{code}'")
    assert read_lock((second.folder / lock.name).read_text()).lines["whale"] == "whale==2.0"

    second.reset()
    assert not (second.folder / lock.name).exists()
    assert "No module named" in shell(second.environment, "python -c 'import whale'")


def test_a_failed_installation_says_why_and_changes_no_lock(open_copy):
    packages, _ = open_copy("w1")
    (packages.folder / "pyproject.toml").write_text('[project]\ndependencies = ["whale==3"]')
    with pytest.raises(PackagesFailed, match="whale"):
        packages.install()
    assert not packages.record()
    assert os.listdir(packages.folder) == ["pyproject.toml"]


def test_an_environment_of_another_python_is_made_again(open_copy):
    packages, _ = open_copy("w1")
    (packages.environment.place / "made-by").write_text("/old/python 3.9")
    (left := packages.environment.site / "old.py").touch()
    packages.create()
    assert not left.exists()
    assert os.path.exists(packages.environment.python)


def test_a_lock_with_conflict_marks_is_refused():
    with pytest.raises(PackagesFailed, match=r"line 2 of packages\.lock is not NAME==VERSION"):
        read_lock("a==1\n<<<<<<< HEAD\n")


def test_only_the_lines_of_an_installation_change():
    lock = Lock({"a": "a==2", "b": "b==1", "c": "c==1"})
    changed = lock.with_changes({"a": "a==1", "b": "b==1"}, {"a": "a==1", "d": "d==1"})
    assert changed.lines == {"a": "a==2", "c": "c==1", "d": "d==1"}


def test_packages_belong_to_the_nearest_folder_that_names_some(tmp_path):
    root = tmp_path / "files"
    (start := root / "a/b").mkdir(parents=True)
    (tmp_path / "requirements.txt").touch()
    assert packages_folder(start, root) == start
    (root / "a/packages.lock").touch()
    assert packages_folder(start, root) == root / "a"


def test_the_hash_follows_included_files_but_not_comments(tmp_path):
    (tmp_path / "requirements.txt").write_text("-r base.txt\n")
    hashes = []
    for text in ("a\n", "# why\na  # that\n", "a==2\n-r requirements.txt\n"):
        (tmp_path / "base.txt").write_text(text)
        hashes.append(read_requirements(tmp_path).hash)
    assert hashes[0] == hashes[1] != hashes[2]


def test_cells_get_the_workers_index_without_its_password():
    worker = {
        "PIP_INDEX_URL": "https://ann:pw@index.test/simple",
        "UV_INDEX_OWN_PASSWORD": "pw",
        "UV_SYSTEM_PYTHON": "1",
        "PIP_TARGET": "/node",
    }
    attempt = {SETTINGS: pack_settings(worker), "GRAMPUS_API_CREDENTIAL": "c"}
    cells, installer = for_cells(attempt), for_installer(attempt)
    assert cells["PIP_INDEX_URL"] == "https://index.test/simple"
    assert "pw" not in json.dumps(cells)
    assert installer.keys() & {*worker, *attempt} == {"PIP_INDEX_URL", "UV_INDEX_OWN_PASSWORD"}
    assert installer["PIP_INDEX_URL"] == worker["PIP_INDEX_URL"]


def test_a_kernel_with_its_own_python_keeps_it(tmp_path):
    env, other = KernelEnvironment(tmp_path / "env"), KernelEnvironment(tmp_path / "other")
    other.create()
    for python in ("python", sys.executable):
        assert env.kernel([python, "-m", "ipykernel_launcher"], ENVIRON)[0][0] == env.python
    command, variables = env.kernel([other.python, "-m", "ipykernel_launcher"], ENVIRON)
    assert command[0] == other.python
    assert shutil.which("pip", path=variables["PATH"]) == str(other.place / "bin/pip")
