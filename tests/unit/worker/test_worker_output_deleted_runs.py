"""Tests that a worker removes the output of runs that were deleted while it was away."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

from grampus.errors import NoQuorum
from grampus.protocol import FindDeleted, Forget, Message
from grampus.worker.output import deleted_runs
from grampus.worker.output.deleted_runs import DeletedRuns
from grampus.worker.output.logs import AttemptLogs
from tests.support.looped import looped

RUNS = [letter * 12 for letter in "abcde"]


class Server:
    """A server that has only some of the runs."""

    def __init__(self, *known: str) -> None:
        self.known = known
        self.asked: list[list[str]] = []
        self.answers = True
        self.has_got_last_run = asyncio.Event()

    async def request(self, message: Message, timeout_s: float) -> Message:
        assert isinstance(message, FindDeleted)
        self.asked.append(message.runs)
        if RUNS[-1] in message.runs:
            self.has_got_last_run.set()
        if not self.answers:
            self.answers = True
            raise NoQuorum("an election is going on")
        return Forget([run for run in message.runs if run not in self.known])


@pytest.fixture
def attempts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(deleted_runs, "PAUSE_S", 0)
    monkeypatch.setattr(deleted_runs, "MAX_RUNS_TO_CHECK", 2)
    for name in (*RUNS, "raw"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "load.1.out").touch()
    (tmp_path / "slot0.out").touch()
    return tmp_path


async def until_left(folder: Path, names: list[str]) -> None:
    async with asyncio.timeout(30):
        while sorted(os.listdir(folder)) != sorted(names):  # noqa: ASYNC110
            await asyncio.sleep(0.01)


@looped
async def test_after_each_registration_the_output_of_deleted_runs_is_removed(
    attempts: Path,
) -> None:
    server = Server(RUNS[1], RUNS[4])
    server.answers = False  # The first request fails, and is repeated.
    removal = DeletedRuns(AttemptLogs(attempts), server.request)
    running = asyncio.create_task(removal.run())
    await asyncio.sleep(0)
    assert server.asked == []  # It has not registered yet.
    removal.on_registered()
    await until_left(attempts, [RUNS[1], RUNS[4], "raw", "slot0.out"])
    await server.has_got_last_run.wait()
    assert server.asked == [RUNS[:2], RUNS[:2], RUNS[2:4], RUNS[4:]]
    server.known = (RUNS[4],)
    removal.on_registered()
    await until_left(attempts, [RUNS[4], "raw", "slot0.out"])
    running.cancel()
