"""Validates writes, turns them into commands and proposes them. Writes that arrive together share
a proposal (`batch_pacer`).

Invalid writes raise an error before anything is proposed. A write is answered after its commit, or
by an error that says whether it was carried out. Writes that are proposed together are not a
transaction: each has an answer of its own.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial

from grampus.clock import Clock
from grampus.cluster.server_side.batch_pacer import BatchPacer
from grampus.cluster.server_side.shared_timeout import SharedTimeout
from grampus.consensus.interfaces import Replica, Stopped
from grampus.errors import (
    GrampusError,
    InvalidInput,
    OutcomeUnknown,
    Problem,
    Refused,
    SessionUnknown,
    TooLarge,
    VersionMismatch,
)
from grampus.ledger.access.acting import propose_for_caller
from grampus.ledger.actor import without_actor
from grampus.ledger.commands import Refusal
from grampus.ledger.keys.commands import (
    Command,
    Compare,
    Delete,
    GetOp,
    Op,
    Origin,
    Put,
    Txn,
    decode_change,
    encode_command,
)
from grampus.ledger.keys.limits import (
    COMMAND_LIMIT,
    check_key,
    check_txn,
    check_value,
    end_of_prefix,
)

#: Timeout of a write in seconds.
WRITE_TIMEOUT_S = 10.0
#: Maximum number of commands, and their maximum bytes, in one proposal.
MAX_COMMANDS, MAX_BYTES = 500, 1024 * 1024
#: Maximum number of transactions with reads in one proposal. Each may read 128 KiB, and the answer
#: of the leader to another server has to fit into a frame of 512 KiB.
MAX_READING = 3

#: A function that is called once, with the answer of `apply` or an error.
OnAnswer = Callable[[object], None]


class WriteBatcher:
    """Proposes writes of keys. `submit` needs a running `run`; without it, `propose` sends each
    write alone."""

    def __init__(self, replica: Replica, clock: Clock) -> None:
        self._replica = replica
        self._clock = clock
        self._timeout = SharedTimeout(WRITE_TIMEOUT_S)
        self._waiting: list[tuple[bytes, OnAnswer]] = []
        self._pacer = BatchPacer(self._propose_waiting)
        #: The tasks of `run`; None while it does not run.
        self._tasks: asyncio.TaskGroup | None = None

    # validation

    def put(self, key: bytes, value: bytes, origin: Origin | None, ephemeral: bool) -> bytes:
        """Returns the command for a write. Raises InvalidInput and TooLarge."""
        check_key(key)
        check_value(value)
        if ephemeral and origin is None:
            raise InvalidInput([Problem("an ephemeral key requires a session", field="ephemeral")])
        return encoded(Put(self._clock.now(), key, value, origin, ephemeral))

    def delete(self, start: bytes, prefix: bool, origin: Origin | None) -> bytes:
        """Returns the command for a deletion. Raises InvalidInput."""
        check_key(start, "prefix" if prefix else "key")
        return encoded(
            Delete(self._clock.now(), start, end_of_prefix(start) if prefix else b"", origin)
        )

    def txn(
        self,
        compare: Sequence[Compare],
        then: Sequence[Op],
        orelse: Sequence[Op],
        origin: Origin | None,
    ) -> bytes:
        """Returns the command for a transaction. Raises InvalidInput and TooLarge."""
        check_txn(compare, then, orelse, 0 if origin is None else origin.session)
        return encoded(Txn(self._clock.now(), tuple(compare), tuple(then), tuple(orelse), origin))

    # proposals

    async def propose(self, command: bytes) -> object:
        """Proposes a command and returns the answer of `apply`. Raises its refusal as an error."""
        (answer,) = await propose_for_caller(self._propose_with_others, [command], None)
        if isinstance(answer, Refusal):
            raise error_of(answer)
        return answer

    async def _propose_with_others(self, commands: Sequence[bytes]) -> list[object]:
        """Adds one command to the next batch. It names its own caller by now, so the writes of
        different users can share a proposal."""
        if self._tasks is None:
            return await self._propose(commands)
        (command,) = commands
        answered: asyncio.Future[object] = asyncio.get_running_loop().create_future()
        self.add(command, partial(_resolve, answered))
        answer = await answered
        if isinstance(answer, GrampusError):
            raise answer
        return [answer]

    async def _propose(self, commands: Sequence[bytes]) -> list[object]:
        try:
            return await self._timeout.wait_for(self._replica.propose(commands))
        except TimeoutError:
            raise OutcomeUnknown(
                f"no response for {WRITE_TIMEOUT_S:g} s: the write may still count; read, then"
                " decide"
            ) from None

    def submit(self, command: bytes, on_answer: OnAnswer) -> None:
        """Proposes a command with the next batch. `on_answer` must not raise."""
        if self._tasks is None:
            on_answer(Stopped("the server stops: ask another one"))
            return
        self.add(command, lambda got: on_answer(error_of(got) if isinstance(got, Refusal) else got))

    @property
    def is_running(self) -> bool:
        return self._tasks is not None

    def add(self, command: bytes, on_answer: OnAnswer) -> None:
        """Like `submit` while `is_running`, but passes on a `Refusal` as it is."""
        if not self._waiting:
            self._pacer.schedule()
        self._waiting.append((command, on_answer))

    def _propose_waiting(self) -> None:
        """Starts the proposals for all submitted commands."""
        waiting, self._waiting = self._waiting, []
        self._start(_split(waiting))

    def _start(self, parts: list[list[tuple[bytes, OnAnswer]]]) -> None:
        for part in parts:
            if self._tasks is not None:
                task = self._tasks.create_task(self._propose_batch([each for each, _ in part]))
                task.add_done_callback(partial(self._answer, part))
                self._pacer.on_started(len(part))
            else:
                for _, on_answer in part:
                    on_answer(Stopped("the server stops: ask another one"))

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as self._tasks:
            try:
                await asyncio.get_running_loop().create_future()
            finally:
                # The group accepts no more tasks. Proposals that are under way still get their
                # answer.
                self._tasks = None

    async def _propose_batch(self, commands: list[bytes]) -> list[object]:
        """Returns the answer or the error for each command."""
        try:
            return await self._propose(commands)
        except GrampusError as error:
            return [error] * len(commands)

    def _answer(self, part: list[tuple[bytes, OnAnswer]], task: asyncio.Task[list[object]]) -> None:
        """Calls `on_answer` of each command, even if the task was cancelled before it began."""
        self._pacer.on_ended(len(part))
        answers: list[object]
        if task.cancelled() or task.exception() is not None:
            unknown = OutcomeUnknown("the server stops; it may have happened, or may yet")
            answers = [unknown] * len(part)
        else:
            answers = task.result()
        if isinstance(answers[0], VersionMismatch) and len(part) > 1:
            # Nothing was proposed. Only the commands that are too new should fail.
            self._start([[each] for each in part])
            return
        for (_, on_answer), answer in zip(part, answers, strict=True):
            on_answer(answer)


def encoded(command: Command) -> bytes:
    """Returns the command as bytes. Raises TooLarge."""
    data = encode_command(command)
    if len(data) > COMMAND_LIMIT:
        raise TooLarge(
            f"a request has at most {COMMAND_LIMIT} bytes, not {len(data)}: make several of it"
        )
    return data


def _resolve(answered: asyncio.Future[object], answer: object) -> None:
    if not answered.cancelled():
        answered.set_result(answer)


def error_of(refusal: Refusal) -> GrampusError:
    return (SessionUnknown if refusal.code == "no-session" else Refused)(refusal.reason)


def _split(waiting: list[tuple[bytes, OnAnswer]]) -> list[list[tuple[bytes, OnAnswer]]]:
    """Divides commands into proposals within the limits."""
    parts: list[list[tuple[bytes, OnAnswer]]] = []
    size, reading = MAX_BYTES, 0
    for each in waiting:
        size, reads = size + len(each[0]), _may_read(each[0])
        reading += reads
        if size > MAX_BYTES or reading > MAX_READING or len(parts[-1]) == MAX_COMMANDS:
            parts.append([])
            size, reading = len(each[0]), int(reads)
        parts[-1].append(each)
    return parts


def _may_read(command: bytes) -> bool:
    """Returns True if the answer to a command may contain keys and values."""
    if b"\xa3get" not in command:  # The tag of a `GetOp`. Few commands have to be decoded.
        return False
    change = decode_change(without_actor(command))
    operations = (*change.then, *change.orelse) if isinstance(change, Txn) else ()
    return any(isinstance(each, GetOp) and each.limit for each in operations)
