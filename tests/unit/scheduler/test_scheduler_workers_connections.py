"""Tests connections of workers that are silent, or that send messages they must not send."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import Any
from unittest.mock import ANY

import pytest

from grampus.domain.definition.version import DEFINITIONS_VERSION, OLDEST_DEFINITIONS
from grampus.domain.run import AttemptState
from grampus.errors import NoQuorum, ProtocolError, Refused, ServerUnreachable
from grampus.protocol import (
    ClusterRequest,
    FindDeleted,
    Forget,
    GetConnectedWorkers,
    Goodbye,
    Hello,
    Load,
    LogPart,
    LogsStored,
    Message,
    Ping,
    Pong,
    Propose,
    PutLogs,
    PutSnapshot,
    RaftMessages,
    ReadIndex,
    ReadLog,
    Register,
    Registered,
    Report,
    Reports,
    Stamp,
    StampUpdate,
)
from grampus.scheduler.core.inputs import (
    EnvironmentsReported,
    SchedulerInput,
    WorkerConnected,
    WorkerGone,
    WorkerTroubled,
)
from grampus.scheduler.workers import unreachable_workers as module
from grampus.scheduler.workers.connections import WorkerConnections
from grampus.scheduler.workers.unreachable_workers import SILENCE_TIMEOUT_MS
from tests.support.looped import looped


class Clock:
    def __init__(self) -> None:
        self.at = 0

    def now(self) -> int:
        return self.at

    def ticks(self) -> int:
        return self.at


class Line:
    """A control connection."""

    def __init__(self, name: str) -> None:
        self.greeting = Hello(1, "control", "worker", name, "", "")
        self.reason = ""

    def close(self, reason: str) -> None:
        self.reason = reason


class Office:
    is_open = True

    def __init__(self) -> None:
        self.events: list[SchedulerInput] = []
        #: Whether a majority confirms that this server leads.
        self.sure = True

    async def wait_open(self) -> bool:
        return True

    async def confirm_leadership(self) -> bool:
        await asyncio.sleep(0)
        return self.sure

    def add_inputs(self, inputs: Iterable[SchedulerInput]) -> None:
        self.events.extend(inputs)


class Proposer:
    async def propose(self, *commands: Any) -> list[object]:
        return [7 if command.name == "w1" else 8 for command in commands]


def a_roster(clock: Clock) -> tuple[WorkerConnections, Office, list[Any]]:
    proposer: Any = Proposer()
    nobody: Any = None
    roster = WorkerConnections("n1", "c", lambda hello: True, proposer, nobody, nobody, clock)
    office = roster.leadership = Office()
    return roster, office, [Line("w1"), Line("w2")]


CURRENT = {"definitions": DEFINITIONS_VERSION}


async def register(roster: WorkerConnections, line: Any, leased: bool = False) -> None:
    name = line.greeting.node
    answer = await roster.on_request(
        line,
        Register(name, "i", "m", "b", "default", 1, 1, "cgroup", True, leased=leased, **CURRENT),
    )
    assert isinstance(answer, Registered)


class Shelf:
    """Stores all output that it gets."""

    async def put(self, message: PutLogs) -> LogsStored:
        return LogsStored([len(part.data) for part in message.parts])


@looped
async def test_a_worker_sends_output_only_of_its_own_session() -> None:
    roster, _, lines = a_roster(Clock())
    message = PutLogs(7, [LogPart(1, "stdout", 0, b"one", 0)])
    with pytest.raises(ProtocolError):  # This server keeps no copies, and has not asked for output.
        await roster.on_request(lines[0], message)
    roster._logs = Shelf()
    with pytest.raises(Refused):
        await roster.on_request(lines[0], message)
    await register(roster, lines[0])
    await register(roster, lines[1])
    assert await roster.on_request(lines[0], message) == LogsStored([3])
    with pytest.raises(Refused):
        await roster.on_request(lines[1], message)


@looped
async def test_a_worker_can_ask_for_deleted_runs_if_the_server_says_so() -> None:
    async def find_deleted(runs: list[str]) -> list[str]:
        return runs[1:]

    proposer: Any = Proposer()
    nobody: Any = None
    parts = "n1", "c", lambda hello: True, proposer, nobody, nobody, Clock()
    for finder in (None, find_deleted):
        roster = WorkerConnections(*parts, find_deleted=finder)
        roster.leadership = Office()
        line: Any = Line("w1")
        answer = await roster.on_request(
            line, Register("w1", "i", "m", "b", "default", 1, 1, "cgroup", True, **CURRENT)
        )
        assert isinstance(answer, Registered)
        if finder is None:
            with pytest.raises(ProtocolError):
                await roster.on_request(line, FindDeleted(["a", "b"]))
        else:
            assert await roster.on_request(line, FindDeleted(["a", "b"])) == Forget(["b"])


@looped
async def test_the_scheduler_learns_how_many_slots_unkillable_attempts_hold() -> None:
    roster, office, (line, _) = a_roster(Clock())
    ended = {4: 2}  # Attempt 5 has not ended in the ledger.
    roster._slots_of_ended = lambda session, numbers: sum(ended.get(n, 0) for n in numbers)
    await register(roster, line)
    roster.on_messages(line, [Load(7, 1, 1, stuck=(4, 5))])
    assert WorkerTroubled(7, "", frozenset({4, 5}), 2) in office.events


async def look(clock: Clock, ms: int) -> None:
    """Advances the clock by `ms`, in steps that do not count as a stall."""
    for _ in range(ms // 500):
        clock.at += 500
        for _ in range(5):
            await asyncio.sleep(0)


def test_only_a_worker_without_heartbeats_is_disconnected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "CHECK_INTERVAL_S", 0)

    async def scenario() -> None:
        clock = Clock()
        roster, office, (mute, alive) = a_roster(clock)
        await register(roster, mute)
        await register(roster, alive)
        bulk: Any = Line("w1")
        bulk.greeting = Hello(1, "bulk", "worker", "w1", "", "")
        roster.on_opened(bulk)
        watching = asyncio.create_task(roster.heartbeats.run())
        await asyncio.sleep(0)
        await look(clock, SILENCE_TIMEOUT_MS - 1000)
        assert isinstance(await roster.on_request(alive, Ping(8)), Pong)
        await look(clock, 2000)
        assert "no heartbeat arrived" in mute.reason
        # Nobody waits for an answer of a machine that is off.
        assert "no heartbeat arrived" in bulk.reason
        with pytest.raises(ServerUnreachable):
            await roster.request_worker("w1", ReadLog(7, 1, "r", "t", 1, "stdout", 0, 1), 10.0)
        gone = WorkerGone(7, clock.at - 500)
        assert office.events == [
            WorkerConnected(7, offer=ANY, **CURRENT),
            WorkerConnected(8, offer=ANY, **CURRENT),
            gone,
        ]
        roster.on_messages(alive, [Load(8, 1, 1)])
        await look(clock, SILENCE_TIMEOUT_MS - 1000)
        assert alive.reason == ""
        # The connection is closed a moment later, which must not be reported again.
        roster.on_closed(mute, "closed by the other side")
        assert office.events.count(gone) == 1
        watching.cancel()

    asyncio.run(scenario())


def test_no_worker_is_disconnected_because_of_a_stall_of_the_server(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "CHECK_INTERVAL_S", 0)

    async def scenario() -> None:
        clock = Clock()
        roster, _, (line, _) = a_roster(clock)
        await register(roster, line)
        watching = asyncio.create_task(roster.heartbeats.run())
        await asyncio.sleep(0)
        clock.at += 60_000
        for _ in range(5):
            await asyncio.sleep(0)
        assert line.reason == ""
        await look(clock, SILENCE_TIMEOUT_MS + 1000)
        assert "no heartbeat arrived" in line.reason
        watching.cancel()

    asyncio.run(scenario())


def test_only_confirmed_keep_alives_count_for_a_worker_with_leases(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "CHECK_INTERVAL_S", 0)

    async def scenario() -> None:
        clock = Clock()
        roster, office, (line, _) = a_roster(clock)
        await register(roster, line, leased=True)
        watching = asyncio.create_task(roster.heartbeats.run())
        await asyncio.sleep(0)
        await look(clock, 2000)
        assert isinstance(await roster.on_request(line, Ping(7)), Pong)
        heard = clock.at
        office.sure = False
        while not line.reason:
            await look(clock, 500)
            # Neither of these messages counts as a heartbeat.
            roster.on_messages(line, [Load(7, 1, 1)])
            if not line.reason:
                with pytest.raises(NoQuorum):
                    await roster.on_request(line, Ping(7))
        assert clock.at - heard == SILENCE_TIMEOUT_MS + 500
        assert office.events[-1] == WorkerGone(7, heard)
        watching.cancel()

    asyncio.run(scenario())


def test_a_keep_alive_is_refused_if_the_session_was_given_up_meanwhile() -> None:
    async def scenario() -> None:
        clock = Clock()
        roster, office, (line, _) = a_roster(clock)
        await register(roster, line, leased=True)
        clock.at = 5000
        asking = asyncio.create_task(roster.on_request(line, Ping(7)))
        await asyncio.sleep(0)
        roster.on_closed(line, "lost")
        with pytest.raises(Refused, match="register first"):
            await asking
        assert office.events[-1] == WorkerGone(7, 0)

    asyncio.run(scenario())


def test_a_keep_alive_needs_a_registration() -> None:
    async def scenario() -> None:
        roster, _, (line, _) = a_roster(Clock())
        with pytest.raises(Refused):
            await roster.on_request(line, Ping(7))

    asyncio.run(scenario())


def test_no_state_of_disconnected_workers_is_kept() -> None:
    async def scenario() -> None:
        roster, _, lines = a_roster(Clock())
        for line in lines:
            await register(roster, line)
        roster.on_closed(lines[0], "it has left")
        assert list(roster._names.values()) == ["w2"]
        roster._control.clear()  # nothing can be sent on these test connections
        roster.disconnect_all("this server is no longer the leader")
        kept = (
            roster._names,
            roster._sessions,
            roster.heartbeats._last,
            roster._loads,
            roster._registrations,
        )
        assert not any(kept)

    asyncio.run(scenario())


@looped
async def test_the_first_load_on_a_new_connection_always_reaches_the_scheduler() -> None:
    """A request to make an environment may be lost with the old connection. Only the next report of
    the environments shows that, and it is the same as before the request."""
    roster, office, _ = a_roster(Clock())
    load = Load(7, 10, 1_000, environments={})
    for _ in range(2):
        line: Any = Line("w1")
        await register(roster, line)
        office.events.clear()
        roster.on_messages(line, [load, load])
        assert office.events.count(EnvironmentsReported(7, {}, {})) == 1


def test_a_worker_can_report_only_attempts_of_its_own_session() -> None:
    async def scenario() -> None:
        roster, _, (one, other) = a_roster(Clock())
        taken: list[tuple[Report, int]] = []
        roster._report_writer = Intake(taken)  # type: ignore[assignment]
        await register(roster, one)
        await register(roster, other)
        mine, foreign = (Report(session, 1, AttemptState.SUCCEEDED, 5) for session in (8, 7))
        roster.on_messages(other, [Reports([mine])])
        with pytest.raises(ProtocolError, match="its own session"):
            roster.on_messages(other, [Reports([mine, foreign])])
        with pytest.raises(ProtocolError, match="its own session"):
            roster.on_messages(Line("w3"), [mine])  # type: ignore[arg-type]
        assert taken == [(mine, 0)]

    asyncio.run(scenario())


BETWEEN_SERVERS: list[Message] = [
    Propose([b"command"]), ReadIndex(), PutSnapshot(b"", 0, b"", True, b""),
    ClusterRequest("remove", "s1"), ReadLog(7, 1, "r", "t", 1, "stdout", 0, 1),
    GetConnectedWorkers(),
]  # fmt: skip


@pytest.mark.parametrize("asked", BETWEEN_SERVERS, ids=lambda asked: type(asked).__name__)
def test_a_worker_cannot_send_requests_between_servers(asked: Message) -> None:
    async def scenario() -> None:
        roster, office, (one, _) = a_roster(Clock())
        await register(roster, one)
        with pytest.raises(ProtocolError, match="a worker cannot request"):
            await roster.on_request(one, asked)
        for said in (RaftMessages([b"vote"]), StampUpdate(Stamp(1, 1)), Goodbye("removed")):
            with pytest.raises(ProtocolError, match="a worker cannot send"):
                roster.on_messages(one, [said])
        assert office.events == [WorkerConnected(7, offer=ANY, **CURRENT)]

    asyncio.run(scenario())


@pytest.mark.parametrize("name", ["w2", "s1", ""])
def test_a_worker_must_register_with_the_name_of_its_hello(name: str) -> None:
    async def scenario() -> None:
        roster, office, (one, _) = a_roster(Clock())
        with pytest.raises(Refused, match="with the name of its Hello"):
            await roster.on_request(
                one, Register(name, "i", "m", "b", "default", 1, 1, "cgroup", True, **CURRENT)
            )
        assert not office.events

    asyncio.run(scenario())


@looped
async def test_the_previous_release_is_the_oldest_that_can_register() -> None:
    roster, office, (one, _) = a_roster(Clock())
    worker = partial(Register, "w1", "i", "m", "b", "default", 1, 1, "cgroup", True)
    with pytest.raises(Refused, match="install this release"):
        await roster.on_request(one, worker(definitions=OLDEST_DEFINITIONS - 1))
    assert not office.events
    answer = await roster.on_request(one, worker(definitions=OLDEST_DEFINITIONS))
    assert isinstance(answer, Registered)


class Intake:
    def __init__(self, taken: list[tuple[Report, int]]) -> None:
        self._taken = taken

    def add(self, connection: object, reports: list[tuple[Report, int]]) -> None:
        self._taken.extend(reports)
