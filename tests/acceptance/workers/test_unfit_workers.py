"""A worker that can't run tasks says so, takes none, and recovers."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.support.processes.node import Ground, until

#: Shims die while the file `broken` exists, and the folder `cgroup` stands for the container's.
FAULTS = """
import os, sys
if "grampus.worker.warden" in sys.orig_argv:
    from grampus.worker.process import shim
    from grampus.worker.warden import attempts
    launch = shim.Shim._launch
    shim.Shim._launch = lambda *given: os._exit(9) if os.path.exists("{folder}/broken") else launch(*given)
    attempts.own_folders = lambda: ["{folder}/cgroup"]
"""  # noqa: E501
ONCE = "workflow: once\ntasks: {say: {shell: 'cat note.txt', max_lost: 0}}\n"
KILLER = "workflow: killer\ntasks: {kill: {shell: 'kill -9 $PPID; sleep 99', max_lost: 3}}\n"
GREEDY = """
workflow: greedy
tasks:
  small: {{shell: 'until [ -e {folder}/go ]; do sleep 0.05; done'}}
  large:
    shell: python -c 'import time; x = b"x" * (80 << 20); open("{folder}/grown", "w"); time.sleep(99)'
"""  # noqa: E501


@pytest.fixture
def ground(tmp_path: Path) -> Ground:
    ground = Ground(tmp_path)
    for name in ("site", "cgroup", "code"):
        (tmp_path / name).mkdir()
    ground.write("site/sitecustomize.py", FAULTS.format(folder=tmp_path))
    ground.env["GRAMPUS_CONTAINMENT"] = "subreaper"
    ground.write("code/note.txt", "hello")
    return ground


def with_faults(ground: Ground) -> list[str]:
    return ["env", f"PYTHONPATH={ground.folder / 'site'}:{ground.env['PYTHONPATH']}".rstrip(":")]


def start(ground: Ground, text: str) -> str:
    done = ground.cli("run", "start", str(ground.write("code/flow.yaml", text)))
    assert done.returncode == 0, done.stderr
    return done.stdout.split()[0]


def test_dying_shims_and_lost_folders_cost_a_task_nothing(ground: Ground, tmp_path: Path) -> None:
    with ground.up(prefix=with_faults(ground)) as node, ground.client() as client:

        def trouble() -> str:
            return "".join(worker.trouble for worker in client.workers())

        def end_of(run: str):
            return until(lambda: (view := client.run(run)).ended and view)

        killed = end_of(start(ground, KILLER))
        assert "lost 4 times" in client.tasks(killed.id)[0].reason
        assert not trouble()

        warden, broken = node.warden(), ground.write("broken", "")
        run = start(ground, ONCE)
        until(lambda: "the processes that supervise its tasks die" in trouble())
        until(lambda: "supervise its tasks" in ground.cli("run", "explain", run).stdout)
        until(lambda: node.warden() not in (0, warden) and warden not in ground.wardens())
        broken.unlink()
        assert end_of(run).state == "SUCCEEDED"

        warden = node.warden()
        shutil.rmtree(ground.data / "worker", ignore_errors=True)
        until(lambda: warden not in ground.wardens())
        assert end_of(start(ground, ONCE)).state == "SUCCEEDED"
        assert (ground.data / "worker/journal.db").exists()


def test_the_largest_task_ends_before_the_container_does(ground: Ground, tmp_path: Path) -> None:
    files = {"cgroup.procs": "", "memory.oom.group": 1, "memory.swap.max": 0, "memory.max": 1 << 29}
    for name, value in files.items():
        ground.write(f"cgroup/{name}", str(value))
    with ground.up(prefix=with_faults(ground)), ground.client() as client:
        run = start(ground, GREEDY.format(folder=tmp_path))
        until((tmp_path / "grown").exists)
        ground.write("cgroup/memory.current", str(500 << 20))
        until(lambda: any(task.state == "FAILED" for task in client.tasks(run)))
        ground.write("go", "")
        until(lambda: client.run(run).ended)
        tasks = {task.name: task for task in client.tasks(run)}
        assert tasks["small"].state == "SUCCEEDED"
        assert "the worker's container may use 512 MiB" in tasks["large"].reason
