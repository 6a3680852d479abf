"""Each attempt has its own TMPDIR, which goes with it."""

import json
import os
import shutil
from pathlib import Path

import pytest

from tests.support.processes.node import Ground, until
from tests.support.waiting import PATIENCE

FLOW = """
import multiprocessing.connection, os, tempfile
from pathlib import Path
from grampus import task, workflow

KEPT = {}

def look():
    folder = tempfile.gettempdir()
    assert folder == os.environ["TMPDIR"] == os.environ["TMUX_TMPDIR"]
    return [folder, os.listdir(folder), tempfile.mkstemp()[1] > ""]

@task
def fresh(n):
    return look()

@task(reuse=True)
def shared(n):
    assert os.path.isdir(KEPT.setdefault('first', os.environ['TMPDIR']))
    return [*look(), os.getpid()]

@task(cache=True)
def cached():
    Path(os.environ["TMPDIR"], "a").write_text("a")
    return Path(os.environ["TMPDIR"], "a").read_text()

@task
def write():
    multiprocessing.connection.Listener().close()
    (file := Path(tempfile.mkdtemp(), "rows")).write_text("1,2")
    return file

@task
def write_text():
    return tempfile.mkdtemp()

@task
def read(file):
    return Path(file).read_text()

@task(env={"TMPDIR": "/var/tmp"})
def chosen():
    return tempfile.gettempdir()

@workflow
def temporary():
    last = None
    for n in range(8):
        last = fresh.options(name=f"fresh{n}", after=[last] if last else [])(n)
    for n in range(2):
        last = shared.options(name=f"shared{n}", after=[last])(n)
    cached(), chosen(), read(write())

@workflow
def as_text():
    read(write_text())
"""
CHOOSING = """
import os, tempfile
CHOICE
def where():
    return tempfile.gettempdir()
"""
SHELL = """
workflow: shell
params: {name: a}
tasks:
  t:
    shell: |
      tmux new -d -s {{ params.name }} 'echo $GRAMPUS_RUN > $TMPDIR/run; sleep 600'
      until [ -s $TMPDIR/run ]; do sleep 0.05; done
      mkdir -m 0 $TMPDIR/locked; echo $TMPDIR > OUTSIDE/new-{{ params.name }}
      mv OUTSIDE/new-{{ params.name }} OUTSIDE/{{ params.name }}; sleep 600
"""


@pytest.fixture
def ground(tmp_path):
    made = Ground(tmp_path)
    del made.env["GRAMPUS_PASS_ENV"]
    yield made
    made.kill_all()


def test_python_tasks_get_their_own_folder_however_they_start(ground):
    with ground.up(slots=1), ground.client(PATIENCE) as client:
        client.apply(ground.write("flow.py", FLOW))
        run = client.start("temporary", wait=True)
        assert run.state == "SUCCEEDED", ground.cli("run", "show", run.id).stdout

        def result(task):
            return client.result(run, task)

        seen = [result(f"fresh{n}") for n in range(8)]
        assert len({folder for folder, _, _ in seen}) == 8
        assert [files for _, files, _ in seen] == [[]] * 8
        until(lambda: not any(os.path.exists(folder) for folder, _, _ in seen))
        first, second = result("shared0"), result("shared1")
        assert (second[0] != first[0], second[1], second[3]) == (True, [], first[3])
        assert (result("read"), result("chosen")) == ("1,2", "/var/tmp")

        again = client.start("temporary", wait=True)
        assert f"cached from run {run.id}" in ground.cli("run", "show", again.id).stdout
        failed = client.tasks(client.start("as_text", wait=True).id)[0]
        assert "Return a Path" in failed.attempts[0].error


def test_a_module_keeps_the_folder_that_it_has_chosen(ground):
    ground.write("a.py", CHOOSING.replace("CHOICE", "tempfile.tempdir = '/var/tmp'"))
    ground.write("b.py", CHOOSING.replace("CHOICE", "os.environ['TMPDIR'] = '/var/tmp'"))
    tasks = {
        f"{name}_{reuse}".lower(): {"python": f"{name}:where", "reuse": reuse, "map": [*range(6)]}
        for name in "ab"
        for reuse in (False, True)
    }
    flow = ground.write("flow.yaml", json.dumps({"workflow": "choosing", "tasks": tasks}))
    with ground.up(slots=1), ground.client(PATIENCE) as client:
        run = client.start(flow, wait=True)
        found = {name: set(client.result(run, name)) for name in tasks}
    assert found == {name: {"/var/tmp"} for name in tasks}


@pytest.mark.skipif(not shutil.which("tmux"), reason="needs tmux")
def test_a_folder_has_its_own_tmux_and_outlasts_the_worker_but_not_its_attempt(
    ground, tmp_path_factory
):
    # tmux follows links, and the path of its socket has a limit.
    ground.env["TMPDIR"] = str(tmp_path_factory.mktemp("t"))
    flow = ground.write("shell.yaml", SHELL.replace("OUTSIDE", str(ground.folder)))
    node = ground.start().ready()
    try:
        with ground.client(PATIENCE) as client:
            client.apply(flow)
            runs = {name: client.submit("shell", {"name": name}).id for name in "ab"}
        until(lambda: all((ground.folder / name).exists() for name in runs))
        folders = {name: Path((ground.folder / name).read_text().strip()) for name in runs}
        assert {name: (folders[name] / "run").read_text().strip() for name in runs} == runs
        (left := folders["a"].with_name("99")).mkdir()
    finally:
        node.kill()
    with ground.up():
        until(lambda: not left.exists())
        visit = ("run", "exec", runs["b"], "--", "tmux", "ls", "-F", "#S")
        assert until(lambda: ground.cli(*visit).stdout) == "b\n"
        ground.cli("run", "cancel", runs["a"])
        until(lambda: os.listdir(folders["a"].parent) == [folders["b"].name])
