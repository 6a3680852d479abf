"""Tests processes that tasks start: they can import its modules, and have default signals."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

from grampus.domain.workflow import Python, Shell
from tests.integration.task_bench import Bench

POOLS = """
import multiprocessing
from concurrent.futures import ProcessPoolExecutor
from grampus import context, task

class Point:
    def __init__(self, x): self.x = x

def move(point):
    return Point(point.x + 1)

def name(_):
    return context().task

@task
def square(n: int) -> int:
    return n * n

def pool(method):
    with multiprocessing.get_context(method).Pool(2) as workers:
        return [workers.map(square, range(4)), workers.map(name, [0])]

def executor(method):
    with ProcessPoolExecutor(2, mp_context=multiprocessing.get_context(method)) as workers:
        return [point.x for point in workers.map(move, [Point(1), Point(2)])]

def unclosed(method):
    return multiprocessing.get_context(method).Pool(2).map(square, range(3))
"""


@pytest.fixture
def bench(tmp_path: Path) -> Bench:
    return Bench(tmp_path)


@pytest.mark.parametrize("method", ["spawn", "forkserver", "fork"])
def test_pools_run_functions_of_the_tasks_module(bench: Bench, method: str) -> None:
    bench.module("pools", POOLS)
    right = {"pool": [[0, 1, 4, 9], ["t"]], "executor": [2, 3], "unclosed": [0, 1, 4]}
    for function, value in right.items():
        done = bench.run(Python(f"pools:{function}", {"method": method}))
        assert (done.value, done.stderr) == (value, "")


@pytest.mark.parametrize("command", ["yes {{ params.x }}", "yes {{ params.x | lower }}"])
def test_a_pipe_that_ends_early_ends_its_writers(bench: Bench, command: str) -> None:
    """Python ignores SIGPIPE and SIGXFSZ, but a command that it starts must not."""
    ignored = "; while read name set; do [ $name = SigIgn: ] && echo $set; done </proc/self/status"
    direct = "lower" not in command
    done = bench.run(Shell(f"{command} | head -n 1{ignored}"), {"x": "a"}, direct=direct)
    first, mask = done.stdout.split()
    assert first == "a"
    assert not int(mask, 16) & (1 << signal.SIGPIPE - 1 | 1 << signal.SIGXFSZ - 1)


LEFT = """
from multiprocessing import shared_memory
def leave():
    return shared_memory.SharedMemory(create=True, size=10).name
"""


def test_shared_memory_that_a_task_forgets_is_gone_when_its_process_is(bench: Bench) -> None:
    """Processes that remain are killed, and Python deletes shared memory in another process."""
    bench.module("left", LEFT)
    done = bench.run(Python("left:leave"))
    assert "leaked shared_memory" in done.stderr
    assert not Path("/dev/shm", done.value).exists()
