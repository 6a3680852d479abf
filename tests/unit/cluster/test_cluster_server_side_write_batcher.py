"""Commands of one event loop iteration are proposed together, and each has its own answer."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import msgspec
import pytest

from grampus.clock import SystemClock
from grampus.cluster.server_side import batch_pacer
from grampus.cluster.server_side.write_batcher import MAX_BYTES, MAX_COMMANDS, WriteBatcher
from grampus.consensus.interfaces import Stopped
from grampus.errors import (
    GrampusError,
    NoQuorum,
    OutcomeUnknown,
    Refused,
    SessionUnknown,
    VersionMismatch,
)
from grampus.ledger.actor import As
from grampus.ledger.commands import Refusal
from grampus.ledger.keys.commands import GetOp, Written
from tests.support.looped import looped


class Log:
    """Answers what it is told to; counts what comes together."""

    def __init__(self) -> None:
        self.calls: list[list[bytes]] = []
        self.answers: dict[bytes, object] = {}
        self.error: GrampusError | None = None
        self.hangs = False

    async def propose(self, commands: Sequence[bytes]) -> list[object]:
        self.calls.append(list(commands))
        if self.error is not None:
            raise self.error
        if self.hangs:
            await asyncio.get_running_loop().create_future()
        return [self.answers.get(command, Written(len(self.calls))) for command in commands]


@asynccontextmanager
async def running(log: Log) -> AsyncIterator[tuple[WriteBatcher, list[object]]]:
    writes = WriteBatcher(log, SystemClock())  # type: ignore[arg-type]
    async with asyncio.TaskGroup() as group:
        task = group.create_task(writes.run())
        await asyncio.sleep(0)
        yield writes, []
        task.cancel()


async def some_turns() -> None:
    for _ in range(10):
        await asyncio.sleep(0)


@looped
async def test_proposes_commands_of_one_iteration_together() -> None:
    log = Log()
    log.answers = {b"b": Refusal("no-session", "over"), b"c": Refusal("no-space", "full")}
    async with running(log) as (writes, told):
        for command in (b"a", b"b", b"c"):
            writes.submit(command, told.append)
        await some_turns()
        assert log.calls == [[b"a", b"b", b"c"]]
        assert told[0] == Written(1)
        assert [type(each) for each in told[1:]] == [SessionUnknown, Refused]
        with pytest.raises(SessionUnknown):
            await writes.propose(b"b")


@looped
async def test_the_next_iteration_does_not_wait_for_the_last_proposal() -> None:
    log = Log()
    async with running(log) as (writes, told):
        log.hangs = True
        writes.submit(b"a", told.append)
        await some_turns()
        log.hangs = False
        writes.submit(b"b", told.append)
        await some_turns()
        assert told == [Written(2)]


@looped
async def test_an_error_applies_to_the_whole_proposal() -> None:
    log = Log()
    log.error = NoQuorum("nobody")
    async with running(log) as (writes, told):
        writes.submit(b"a", told.append)
        writes.submit(b"b", told.append)
        await some_turns()
        assert told == [log.error, log.error]


@looped
async def test_divides_large_batches() -> None:
    log = Log()
    async with running(log) as (writes, told):
        for _ in range(MAX_COMMANDS + 1):
            writes.submit(b"a", told.append)
        await some_turns()
        assert [len(call) for call in log.calls] == [MAX_COMMANDS, 1]
        large = b"x" * (MAX_BYTES // 2)
        for _ in range(3):
            writes.submit(large, told.append)
        await some_turns()
        assert [len(call) for call in log.calls[2:]] == [2, 1]
        assert len(told) == MAX_COMMANDS + 4


@looped
async def test_answers_waiting_commands_when_the_server_stops() -> None:
    log = Log()
    log.hangs = True
    async with running(log) as (writes, told):
        writes.submit(b"a", told.append)
        await some_turns()
    writes.submit(b"b", told.append)
    assert [type(each) for each in told] == [OutcomeUnknown, Stopped]


@looped
async def test_a_cancelled_write_leaves_the_others_their_answers() -> None:
    log = Log()
    async with running(log) as (writes, _):
        first, second = (asyncio.create_task(writes.propose(each)) for each in (b"a", b"b"))
        await asyncio.sleep(0)
        first.cancel()
        assert await second == Written(1)
        assert log.calls == [[b"a", b"b"]]


@looped
async def test_a_command_that_is_too_new_fails_alone() -> None:
    class OldLog(Log):
        async def propose(self, commands: Sequence[bytes]) -> list[object]:
            if b"new" in commands:
                raise VersionMismatch("too new")
            return await super().propose(commands)

    async with running(OldLog()) as (writes, _):
        old, new = (asyncio.create_task(writes.propose(each)) for each in (b"old", b"new"))
        assert await old == Written(1)
        with pytest.raises(VersionMismatch):
            await new


@pytest.mark.parametrize(("limit", "proposals"), [(1, [3, 1]), (0, [4])])
@looped
async def test_transactions_of_users_count_towards_the_limit_of_reads(limit, proposals) -> None:
    log = Log()
    async with running(log) as (writes, _):
        txn = writes.txn((), (), (GetOp(b"a", limit=limit),), None)
        command = msgspec.msgpack.encode(As(1, "ann", "ann", "t", 1, "", "changeKeys", "keys", txn))
        await asyncio.gather(*(writes.propose(command) for _ in range(4)))
        assert [len(each) for each in log.calls] == proposals


@looped
async def test_only_writes_that_are_under_way_delay_a_batch(monkeypatch) -> None:
    monkeypatch.setattr(batch_pacer, "MAX_DELAY_S", 3600)
    log = Log()
    async with running(log) as (writes, told):
        for hangs, proposals in ((False, 1), (True, 2), (False, 2)):
            log.hangs = hangs
            for _ in range(batch_pacer.BUSY_REQUESTS):
                writes.submit(b"a", told.append)
            await some_turns()
            assert len(log.calls) == proposals
    await some_turns()
    assert isinstance(told[-1], Stopped)
