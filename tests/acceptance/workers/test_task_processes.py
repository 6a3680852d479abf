"""Processes that tasks start, through the whole product: whether an attempt is cold or warm."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from grampus.domain.run import RunState
from grampus.sdk.client import Client
from tests.support.processes.node import Ground, until


@pytest.fixture(scope="module")
def ground(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ground]:
    ground = Ground(tmp_path_factory.mktemp("processes"))
    with ground.up(slots=3):
        yield ground


@pytest.fixture
def client(ground: Ground) -> Iterator[Client]:
    with ground.client(timeout=30) as client:
        yield client


def is_warm(ground: Ground) -> bool:
    """Whether attempts can be."""
    log = (ground.data / "worker" / "warden.log").read_text()
    return "pid-namespace does not work" not in log


POOLS = """
import multiprocessing
from pathlib import Path
from grampus import task, workflow

def square(n):
    return n * n

@task(timeout="60s")
def pool(method: str) -> list:
    with multiprocessing.get_context(method).Pool(2) as workers:
        found = workers.map(square, range(4))
    command = Path("/proc/self/cmdline").read_text()
    return [found, "grampus.worker.warm_pool.forkserver_main" in command]

@workflow(on_failure="continue", reuse=False)
def pools():
    for method in ("spawn", "forkserver", "fork"):
        # Tasks with the same `env` would be forks from the second one on.
        pool.options(name=method, env={"METHOD": method})(method)
"""


def test_a_pool_works_in_cold_and_in_warm_attempts(ground: Ground, client: Client) -> None:
    client.apply(ground.write("pools.py", POOLS))

    def results() -> list[bool]:
        """Of each attempt, whether it was warm."""
        run = client.start("pools", wait=True)
        assert run.state is RunState.SUCCEEDED
        found = [client.result(run.id, task.name) for task in client.tasks(run.id)]
        assert [values for values, _ in found] == [[0, 1, 4, 9]] * 3
        assert [piece.text for piece in client.logs(run.id)] == []
        return [warm for _, warm in found]

    assert not any(results())
    if is_warm(ground):
        until(lambda: all(results()))


ASKS = """
from grampus import context, shell, task, workflow
from grampus.sdk.client import Client

@task
def ask() -> str:
    with Client() as client:
        return client.run(context().run).workflow

@workflow
def asks():
    ask()
    shell("grampus run show $GRAMPUS_RUN > /dev/null", name="command")
"""


def test_a_task_finds_the_node_as_its_user_does(ground: Ground, client: Client) -> None:
    client.apply(ground.write("asks.py", ASKS))
    run = client.start("asks", wait=True)
    assert run.state is RunState.SUCCEEDED, client.tasks(run.id)
    assert client.result(run.id, "ask") == "asks"


MEETS = """
import os, time
from pathlib import Path
from grampus import shell, task, workflow

HERE = Path(__file__).parent

def meet(folder: Path, name: str, place: Path) -> str:
    (folder / "target").mkdir(exist_ok=True)
    with (folder / "target" / "log").open("a") as log:
        log.write(name)
    (place / name).touch()
    while len(os.listdir(place)) < 3:  # Until all have written.
        time.sleep(0.02)
    return (folder / "target" / "log").read_text()

@task(timeout="60s")
def relative(place: str) -> str:
    return meet(Path(), "relative", Path(place))

@task(timeout="60s")
def beside(place: str) -> str:
    return meet(HERE, "beside", Path(place))

@workflow
def meets(place: str):
    relative(place)
    beside(place)
    shell(
        "mkdir -p target; printf shell >> target/log; echo >> meets.py; touch $PLACE/shell\\n"
        "while [ $(ls $PLACE | wc -l) -lt 3 ]; do sleep 0.02; done\\n"
        "echo log=$(cat target/log) > $GRAMPUS_OUTPUT",
        name="shell", env={"PLACE": "{{ params.place }}"}, timeout="20s",
    )
"""


def test_tasks_that_write_into_their_folder_do_not_meet_there(
    ground: Ground, client: Client
) -> None:
    client.apply(ground.write("meets.py", MEETS))
    right = {"relative": "relative", "beside": "beside", "shell": {"log": "shell"}}
    for number in range(3):
        place = ground.folder / f"place{number}"
        place.mkdir()
        run = client.start("meets", {"place": str(place)}, wait=True)
        assert run.state is RunState.SUCCEEDED, client.tasks(run.id)
        found = {task.name: client.result(run.id, task.name) for task in client.tasks(run.id)}
        assert found == right
