"""On a node, a workflow gives what the same file gives as plain Python."""

import subprocess
import sys
from pathlib import Path

import pytest

from grampus.domain.run import RunState, TaskState
from tests.support.differential.programs import IDIOMS, generated
from tests.support.differential.running import imported, is_show, plain_results, shown, write
from tests.support.processes.node import Ground

INNER_TASK = "@task\ndef inner(x: date, k=Mode.B): return x, k\nshow(inner(day))"
SCRIPT = """
from dataclasses import dataclass
from pathlib import Path
from grampus import Client, shell, task, workflow

@dataclass
class Settings:
    limit: int = 1
    name: str = "a b"

@task
def path(settings: Settings):
    return Path(settings.name) / str(settings.limit)

@task
def text(value):
    return value

@workflow
def script(settings: Settings):
    found = path(settings)
    said = shell('echo "x=$X" > "$GRAMPUS_OUTPUT"', env={"X": f"{found}.csv"})
    return said.x + text(found.name)

if __name__ == "__main__":
    with Client() as client:
        print(client.result(client.start(script, {"settings": Settings(5)}, wait=True), "result"))
"""


@pytest.mark.rotates("other_params")
@pytest.mark.parametrize("other_params", [False, True])
def test_idioms_and_generated_programs(tmp_path: Path, other_params: bool) -> None:
    ground, project = Ground(tmp_path), tmp_path / "project"
    project.mkdir()
    path = write(project, "\n".join([*IDIOMS, INNER_TASK, *map(generated, range(3))]))
    with ground.up(), ground.client() as client:
        deployed = ground.cli("deploy", str(project))
        assert deployed.returncode == 0, deployed.stderr
        with imported(path) as module:
            run = client.start("flow", module.OTHER if other_params else {})
        ended, tasks = client.wait(run, timeout=120), client.tasks(run)
        failed = [task for task in tasks if task.state is TaskState.FAILED]
        assert ended.state is RunState.SUCCEEDED, str(failed)
        names = [task.name for task in tasks if task.state is TaskState.SUCCEEDED]
        outputs = {name: client.result(run, name) for name in names if is_show(name)}
        assert shown(outputs) == plain_results(path, other_params)

        command = [sys.executable, ground.write("script.py", SCRIPT)]
        done = subprocess.run(command, env=ground.env, capture_output=True, text=True, timeout=60)
        assert done.stdout == "a b/5.csv5\n", done.stderr
