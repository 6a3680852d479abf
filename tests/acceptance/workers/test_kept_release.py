"""An attempt keeps the release that started it, whatever happens to the installed package."""

import json
import shutil
import site
import venv

import httpx
import pytest

import grampus
from grampus.tasks.installer.layer import site_of
from grampus.worker.release.users import remove_unused
from tests.support.processes.node import Ground, until
from tests.support.samples.wheels import make_wheel

PROBE = """
import importlib, multiprocessing, os, pkgutil, subprocess, sys, time
from concurrent.futures import ProcessPoolExecutor

def release():
    from grampus.release_name import NAME
    return NAME

def probe(name):
    is_fork = "forkserver_main" in str(sys.orig_argv)
    if name == "forked" and not is_fork:
        return
    assert name in ("own_path", "kernel") or "PYTHONPATH" not in os.environ
    folder = os.environ["TMPDIR"]
    open(f"{folder}/{name}.waits", "w").close()
    while not os.path.exists(f"{folder}/go"):
        time.sleep(0.05)
    import grampus.sdk
    for module in pkgutil.walk_packages(grampus.sdk.__path__, "grampus.sdk."):
        try:
            importlib.import_module(module.name)
        except ModuleNotFoundError as error:  # A built environment lacks extras such as NumPy.
            assert name == "requires" and not error.name.startswith("grampus"), error
    python = getattr(sys, "executable")  # Its usual name would keep this module out of forks.
    child = subprocess.check_output([python, "-m", "grampus.release_name"], text=True)
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        spawned = pool.submit(release).result()
    with open(f"{folder}/{name}.saw", "w") as file:
        print(release(), child.strip(), spawned, end="", file=file)
"""


class Installed:
    """A node whose Python has a Grampus of its own, and borrows all other packages."""

    def __init__(self, folder):
        venv.create(folder / "venv", symlinks=True)
        self.package = site_of(folder / "venv") / "grampus"
        self.package.with_name("borrowed.pth").write_text("\n".join(site.getsitepackages()))
        shutil.copytree(grampus.__path__[0], self.package)
        self.name_release("first")
        ground = self.ground = Ground(folder, python=str(folder / "venv/bin/python"))
        ground.env |= {"XDG_DATA_HOME": str(folder / "share"), "PYTHONPATH": ""}
        ground.write("probe.py", PROBE)

    def name_release(self, name):
        code = f"NAME = {name!r}\nif __name__ == '__main__': print(NAME)"
        (self.package / "release_name.py").write_text(code)

    def copies(self):
        return set(self.ground.folder.glob("share/grampus-releases/*"))

    def declare(self, name):
        call = {"python": {"call": "probe:probe", "args": {"name": name}}}
        code = f"import probe; probe.probe({name!r})"
        if name == "requires":
            wheel = make_wheel(self.ground.folder, "tiny", "")
            return call | {"requires": [f"./{wheel.name}"]}
        if name == "kernel":
            cell = {"cell_type": "code", "source": code, "outputs": [], "execution_count": None}
            note = {"cells": [cell | {"metadata": {}}], "nbformat": 4, "nbformat_minor": 4}
            file = self.ground.write("note.ipynb", json.dumps(note | {"metadata": {}}))
            assert self.ground.cli("notebook", "put", str(file), "note.ipynb").returncode == 0
            return {"notebook": "note.ipynb"}
        return {
            "cold": call | {"env": {"TZ": "{{ 'utc' | upper }}"}},
            "forked": call,
            "shell": {"shell": f'python -c "{code}"'},
            "own_path": {"shell": f'PYTHONPATH=${{PYTHONPATH:-.}} python -Pc "{code}"'},
        }[name]

    def start_waiting(self, client, name):
        """Returns the ID of a run whose task waits for `finish`."""
        flow = {
            "workflow": name,
            "reuse": False,
            "include": ["probe.py"],
            "tasks": {"it": self.declare(name)},
        }
        client.apply(self.ground.write(f"{name}.yaml", json.dumps(flow)))
        waits = self.ground.tmp / f"{name}.waits"

        def try_once():
            run = client.start(name).id
            until(lambda: waits.exists() or client.run(run).state in ("SUCCEEDED", "FAILED"))
            assert client.run(run).state != "FAILED", client.run(run).reason
            return waits.exists() and run

        return until(try_once)

    def finish(self, client, runs):
        (self.ground.tmp / "go").touch()
        for name, run in runs.items():
            until(lambda run=run: client.run(run).state in ("SUCCEEDED", "FAILED"))
            assert client.run(run).state == "SUCCEEDED", client.run(run).reason
            assert (self.ground.tmp / f"{name}.saw").read_text() == "first first first", name

    def release_of_new_task(self, client):
        task = {"shell": "python -m grampus.release_name > $TMPDIR/new"}
        flow = {"workflow": "new", "tasks": {"it": task}}
        client.apply(self.ground.write("new.yaml", json.dumps(flow)))
        client.start("new", wait=True)
        return (self.ground.tmp / "new").read_text().strip()


@pytest.fixture
def installed(tmp_path):
    found = Installed(tmp_path)
    yield found
    found.ground.kill_all()
    for name in ("venv", "share"):
        shutil.rmtree(tmp_path / name, ignore_errors=True)


@pytest.mark.workbench
def test_tasks_survive_the_deletion_of_the_package(installed):
    with installed.ground.up(slots=5) as node, installed.ground.client(60) as client:
        names = ("forked", "cold", "requires", "kernel", "shell")
        runs = {name: installed.start_waiting(client, name) for name in names}
        shutil.rmtree(installed.package)
        # The server's own children use the copy too.
        assert httpx.get(f"{node.url}/api/v1/openapi.json", timeout=60, trust_env=False).is_success
        # A Python that a task starts needs only this file of whichever release comes next.
        installed.package.mkdir()
        shutil.copy(grampus.__file__, installed.package)
        installed.finish(client, runs)
        assert installed.release_of_new_task(client) == "first"


def test_an_old_copy_lasts_as_long_as_its_warden(installed):
    ground = installed.ground
    node = ground.start("--detach")
    try:
        node.ready()
        ground.wait_for_version()
        with ground.client(60) as client:
            runs = {"own_path": installed.start_waiting(client, "own_path")}
        node.stop()
    finally:
        node.kill()
    (first,) = installed.copies()
    installed.name_release("second")
    with ground.up(), ground.client(60) as client:
        (second,) = installed.copies() - {first}
        remove_unused(second, 0)
        assert installed.release_of_new_task(client) == "second"
        runs["forked"] = installed.start_waiting(client, "forked")  # By the first warden.
        installed.finish(client, runs)
    remove_unused(second, 0)
    assert installed.copies() == {second}
