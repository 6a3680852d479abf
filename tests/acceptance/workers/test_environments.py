"""Environments of tasks on a real node: an installation takes no slot, is shared by all who wait,
and begins again when the node was killed.

The package builds itself only when the test allows it, so nothing depends on how fast that is."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest

from grampus.domain.run import RunState, TaskState
from grampus.sdk.client import Client
from tests.support.fakes.package_index import serve_index
from tests.support.processes.node import Ground, until
from tests.support.samples.wheels import make_wheel
from tests.support.waiting import PATIENCE

#: A build backend in the folder of its package, which needs no other packages.
BACKEND = """
import os, time, zipfile

def build_wheel(wheel_directory, config_settings=None, metadata_directory=None):
    with open({begun!r}, "a") as begun:
        begun.write("begun\\n")
    while not os.path.exists({gate!r}):
        time.sleep(0.02)
    name, info = "whale-1.0-py3-none-any.whl", "whale-1.0.dist-info/"
    with zipfile.ZipFile(os.path.join(wheel_directory, name), "w") as wheel:
        wheel.writestr("whale.py", "sound = 'song'")
        wheel.writestr(info + "METADATA", "Metadata-Version: 2.1\\nName: whale\\nVersion: 1.0\\n")
        wheel.writestr(info + "WHEEL", "Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\n")
        wheel.writestr(info + "RECORD", "")
    return name
"""
FLOW = """
workflow: flow
requires: [./whale]
tasks:
  one: {shell: "python -c 'import whale; print(whale.sound)'"}
  two: {shell: "python -c 'import whale; print(whale.sound)'"}
  other: {shell: "true", requires: []}
"""


#: A task of each kind. `warm` is in the command line of a process that had imported the module.
KINDS = """
from pathlib import Path
from grampus import context, notebook, shell, task, workflow

@task
def python() -> list:
    import whale
    warm = "forkserver_main" in Path("/proc/self/cmdline").read_text()
    return [whale.sound, context().task, warm]

@workflow(requires=["wheels/whale-1.0-py3-none-any.whl"])
def kinds():
    python()
    shell("python -c 'import whale, grampus; print(grampus.context().run, whale.sound)'")
    notebook(file="sounds.ipynb")
"""
PAGE = """
service: page
requires: [./whale]
shell: python -c 'import whale' && exec python -m http.server $PORT --bind 127.0.0.1
strip_path: true
"""
#: Requires what the worker has. Without an environment, all of its packages are there.
SATISFIED = """
import sys
from pathlib import Path
from grampus import notebook, shell, task, workflow

@task
def python() -> list:
    import pytest
    return [sys.prefix, "forkserver_main" in Path("/proc/self/cmdline").read_text()]

@workflow(requires=["msgspec=={version}"])
def satisfied():
    python()
    shell("python -c 'import msgspec; print(msgspec.__file__)'")
    notebook(file="prefix.ipynb")
"""
SOUNDS = "import whale\n[whale.sound, whale.__file__]"

MODEL = """
def hear(X):
    import whale
    return {"heard": [whale.sound] * len(X)}
"""


class Site:
    """A ground with a workflow whose package waits for permission."""

    def __init__(self, folder: Path) -> None:
        self.ground = Ground(folder)
        self.gate, self.begun = folder / "gate", folder / "begun"
        package = folder / "whale"
        package.mkdir()
        text = BACKEND.format(begun=str(self.begun), gate=str(self.gate))
        (package / "backend.py").write_text(text)
        (package / "pyproject.toml").write_text(
            '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'
            '[project]\nname = "whale"\nversion = "1.0"\n'
        )
        self.flow = self.ground.write("flow.yaml", FLOW)

    def installations(self) -> int:
        return len(self.begun.read_text().splitlines()) if self.begun.exists() else 0


@pytest.fixture
def site(tmp_path: Path) -> Site:
    return Site(tmp_path)


def note(source: str) -> str:
    """Returns a notebook with one cell."""
    cell = {"cell_type": "code", "source": source, "outputs": [], "metadata": {}}
    cells = [cell | {"execution_count": None}]
    return json.dumps({"cells": cells, "metadata": {}, "nbformat": 4, "nbformat_minor": 4})


def codes(client: Client, run: str, task: str) -> list[str]:
    return [reason.code for reason in client.explain(run, task).tasks[0].reasons]


def repeat(client: Client, run: str, task: str) -> object:
    """Runs only this task again, and returns its result."""
    client.retry(run, task)
    assert client.wait(run, timeout=PATIENCE).state is RunState.SUCCEEDED
    return client.result(run, task)


def test_tasks_wait_without_a_slot_and_a_killed_node_installs_again(site: Site) -> None:
    node = site.ground.start(slots=1).ready()
    with site.ground.client() as client:
        client.apply(site.flow)
        run = client.submit("flow").id
        until(lambda: client.task(run, "other").state is TaskState.SUCCEEDED)
        until(site.installations)
        assert codes(client, run, "one") == ["environment"]
        assert client.task(run, "one").state is TaskState.READY
    node.kill()
    with site.ground.up(slots=1), site.ground.client() as client:
        until(lambda: site.installations() == 2)
        site.gate.touch()
        assert client.wait(run, timeout=60).state is RunState.SUCCEEDED
        assert [len(client.task(run, name).attempts) for name in ("one", "two")] == [1, 1]
        assert "song" in "".join(piece.text for piece in client.logs(run, "one"))
        made = list((site.ground.data / "worker/environments/made").iterdir())
        assert len(made) == 1

        again = client.submit("flow").id
        assert client.wait(again, timeout=60).state is RunState.SUCCEEDED
        assert site.installations() == 2


@pytest.mark.workbench
def test_each_kind_of_task_finds_the_packages(tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    make_wheel(tmp_path / "wheels", "whale", "sound = 'song'")
    ground.write("sounds.ipynb", note(SOUNDS))
    with ground.up(), ground.client() as client:
        client.apply(ground.write("kinds.py", KINDS))
        first = client.submit("kinds").id
        assert client.wait(first, timeout=90).state is RunState.SUCCEEDED
        sound, file = client.result(first, "notebook")
        assert sound == "song"
        assert Path(file).is_relative_to(ground.data / "worker/environments/made")
        assert f"{first} song" in "".join(piece.text for piece in client.logs(first, "shell"))
        assert client.result(first, "python")[:2] == ["song", "python"]
        until(lambda: repeat(client, first, "python") == ["song", "python", True])


@pytest.mark.workbench
def test_nothing_is_installed_that_the_worker_has(tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    ground.write("prefix.ipynb", note("import pytest\npytest.__file__"))
    with ground.up(), ground.client() as client:
        text = SATISFIED.replace("{version}", version("msgspec"))
        client.apply(ground.write("satisfied.py", text))
        first = client.submit("satisfied").id
        assert client.wait(first, timeout=60).state is RunState.SUCCEEDED
        assert sys.prefix in "".join(piece.text for piece in client.logs(first, "shell"))
        assert client.result(first, "notebook") == pytest.__file__
        until(lambda: repeat(client, first, "python") == [sys.prefix, True])
    assert not list((ground.data / "worker/environments/made").glob("*"))


def test_a_service_says_that_its_packages_are_being_installed(site: Site) -> None:
    with site.ground.up(slots=1), site.ground.client() as client:
        client.apply(site.ground.write("page.yaml", PAGE))
        page = client.service("page")
        until(lambda: "its Python packages are being installed by worker" in page.info().note)
        site.gate.touch()
        assert page.wait(timeout=60).ready == 1
        assert page.info().note == ""


def test_a_package_that_cannot_be_built_takes_no_slot_and_its_output_is_the_log(site: Site) -> None:
    backend = site.ground.folder / "whale/backend.py"
    failing = f"    os.unlink({str(site.gate)!r})\n    raise OSError('no sea')\n    name, info ="
    backend.write_text(backend.read_text().replace("    name, info =", failing))
    site.flow.write_text(FLOW + "on_failure: continue\ndefaults: {retry: {max: 1, delay: 1s}}\n")
    with site.ground.up(slots=1), site.ground.client() as client:
        client.apply(site.flow)
        run = client.submit("flow").id
        site.gate.touch()
        until(lambda: site.installations() == 2)
        for name in ("one", "two"):
            until(lambda name=name: client.task(run, name).state is TaskState.RETRYING)
            assert len(client.task(run, name).attempts) == 1
        until(lambda: codes(client, run, "two") == ["environment"])
        site.gate.touch()
        assert client.wait(run, timeout=60).state is RunState.FAILED
        assert site.installations() == 2
        for name in ("one", "two"):
            first, second = client.task(run, name).attempts
            assert first.error == second.error
            assert first.error.endswith(" failed to build: OSError: no sea")
            assert "Traceback" in "".join(piece.text for piece in client.logs(run, name))


def test_a_cancel_does_not_wait_for_the_installation(site: Site) -> None:
    with site.ground.up(slots=1), site.ground.client() as client:
        client.apply(site.flow)
        run = client.submit("flow").id
        until(site.installations)
        client.cancel(run)
        assert client.wait(run, timeout=10).state is RunState.CANCELLED


@pytest.mark.serving
def test_a_model_runs_with_what_it_requires_by_the_settings_of_the_worker(tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    make_wheel(tmp_path / "wheels", "whale", "sound = 'song'")
    ground.env |= {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(tmp_path / "wheels")}
    ground.write("ears.py", MODEL)
    ground.write("needed.txt", "whale==1.0\n")
    with ground.up(), ground.client() as client:
        added = subprocess.run(
            [*ground.base_command, "model", "add", "ears", "ears:hear", "--env", "needed.txt"],
            env=ground.env, cwd=tmp_path, capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert added.returncode == 0, added.stderr
        client.apply(ground.write("service.yaml", "service: ears\nmodel: ears@1\n"))
        client.service("ears").wait(timeout=90)
        assert list(client.models.predict("ears", {"X": [1, 2]})["heard"]) == ["song", "song"]
        (resolution,) = client.packages.show("ears").lists[0].resolutions
        assert (resolution.model, resolution.packages[0].name) == ("ears/1", "whale")


PINNED = """
from grampus import task, workflow

@task(cache=True)
def version() -> str:
    import whale
    return whale.version

@workflow(requires=["whale"])
def pinned():
    return version()
"""


def test_a_release_changes_a_workflow_and_its_cache_only_after_a_refresh(tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    with serve_index(tmp_path / "index") as index:
        ground.env |= index.settings(tmp_path / "cache")
        with ground.up(slots=1), ground.client() as client:

            def run() -> tuple[str, object]:
                id = client.submit("pinned").id
                assert client.wait(id, timeout=PATIENCE).state is RunState.SUCCEEDED
                return id, client.result(id, "version")

            index.release("whale", "1")
            client.apply(ground.write("pinned.py", PINNED))
            first, _ = run()
            index.release("whale", "2")
            for folder in (
                tmp_path / "cache",
                *(ground.data / "worker/environments/made").iterdir(),
            ):
                shutil.rmtree(folder)
            second, version = run()
            assert version == "1"
            assert "cached" in ground.cli("run", "show", second).stdout
            assert ground.cli("packages", "refresh", "pinned").returncode == 0
            assert run()[1] == "2"
            assert ground.cli("packages", "show", "pinned").stdout.split()[-2:] == ["whale", "2"]
            assert ground.cli("packages", "show", "--run", first).stdout.split()[-1] == "1"
            saved = ground.cli("run", "debug", first, "version", "--yes", f"--to={tmp_path}/case")
            assert list(tmp_path.glob("case/**/whale-1.dist-info")), saved.stderr
