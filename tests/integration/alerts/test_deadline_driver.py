"""The loop on the leader that lets deadlines pass, with a real clock and ledger."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from grampus.clock import SystemClock
from grampus.domain.workflow import Deadline, Schedule, Shell, Task, Workflow
from grampus.ledger.runs.commands import ApplyWorkflow2, BeginLeadership, SubmitRun, pack_definition
from grampus.ledger.versions import newest
from grampus.scheduler import deadline_driver
from grampus.scheduler.core import deadlines
from grampus.scheduler.deadline_driver import DeadlineDriver
from grampus.scheduler.proposing import LeadershipLost
from grampus.scheduler.starts.schedule_driver import ScheduleDriver
from tests.integration.api_node import Node, play

ONE_SECOND = {
    "name": "w",
    "tasks": [{"name": "a", "action": {"type": "shell", "command": "x"}}],
    "deadline": {"after": 1_000},
}


class Clock(SystemClock):
    """A clock that is ahead by some ms, and of which one may be in doubt."""

    trusted = True
    ahead = 0

    def now(self) -> int:
        return super().now() + self.ahead

    def is_trusted(self) -> bool:
        return self.trusted


@pytest.fixture(autouse=True)
def _no_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deadline_driver, "SETTLE_S", 0.01)
    monkeypatch.setattr(deadline_driver, "MAX_SLEEP_S", 0.05)
    monkeypatch.setattr(deadlines, "GRACE_MS", 0)


async def begin(node: Node) -> tuple[DeadlineDriver, Clock, asyncio.Task[None]]:
    await node.staff()
    clock: Any = Clock()
    driver = DeadlineDriver(node.proposer, node.reads, clock)
    node.proposer._replica.subscribe(driver.on_commit)
    return driver, clock, asyncio.create_task(driver.run(node.epoch))


async def late(node: Node, run: str) -> str:
    text: str = (await node.client.get(f"/api/v1/runs/{run}")).json()["late"]
    return text


def test_a_run_that_begins_while_the_leader_sleeps_is_watched(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        driver, clock, running = await begin(node)
        await node.apply(ONE_SECOND)
        run = await node.start("w")
        assert await late(node, run) == ""
        clock.ahead = 1_000
        while not await late(node, run):  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        assert (await late(node, run)).startswith("longer than 1s: RUNNING since ")
        driver.stop()
        await running

    play(tmp_path, scenario)


def test_a_clock_in_doubt_reports_nothing(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        driver, clock, running = await begin(node)
        clock.trusted = False
        await node.apply(ONE_SECOND)
        run = await node.start("w")
        clock.ahead = 1_000
        await asyncio.sleep(0.2)  # It looks at its clock four times.
        assert await late(node, run) == ""
        clock.trusted = True
        while not await late(node, run):  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        driver.stop()
        await running

    play(tmp_path, scenario)


def test_a_leader_that_was_replaced_stops(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        _, _, running = await begin(node)
        await node.proposer.propose(BeginLeadership(2, "n2", 1))
        await node.apply(ONE_SECOND)
        await node.start("w")
        with pytest.raises(LeadershipLost):
            await running

    play(tmp_path, scenario)


def test_a_time_zone_that_the_leader_does_not_know_ends_nothing(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Another server has accepted it, with a newer list of time zones."""

    async def scenario(node: Node) -> None:
        driver, clock, running = await begin(node)
        triggers = ScheduleDriver(node.proposer, node.reads, clock)  # type: ignore[arg-type]
        node.proposer._replica.subscribe(triggers.on_commit)
        firing = asyncio.create_task(triggers.run(node.epoch))
        task, tz = Task("a", Shell("x")), "Mars/Olympus"
        for name, schedule, deadline in (
            ("far", Schedule(cron="* * * * *", tz=tz), Deadline("06:30", 1_000)),
            ("near", Schedule(every=1_000), None),
        ):
            flow = Workflow(name, (task,), schedule=schedule, deadline=deadline)
            definition = pack_definition(flow.content())
            await node.proposer.propose(ApplyWorkflow2(clock.now(), name, newest(), definition))
        answer = await node.client.post("/api/v1/runs", json={"workflow": "far"})
        assert (answer.status_code, "does not know the time zone" in answer.text) == (422, True)
        run, now = "aaaaaaaaaaaa", clock.now()
        await node.proposer.propose(SubmitRun(now, run, "far", 1, b"{}", "r", 0, now))
        while not await late(node, run):  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        while not (await node.client.get("/api/v1/runs?workflow=near")).json()["items"]:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        assert not running.done()
        assert not firing.done()
        for each in (driver, triggers):
            each.stop()
        await asyncio.gather(running, firing)

    play(tmp_path, scenario)
    assert caplog.text.count("does not know the time zone Mars/Olympus") == 1
