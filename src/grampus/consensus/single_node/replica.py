"""The replica of a single node, with the same log and interface as in a cluster, but without Raft.

`SingleNodeReplica` runs on the event loop: it admits proposals, answers them, and calls listeners.
Its `LogWriter` writes and applies the log. After an exception there, nothing more is applied;
`wait_failed` raises it, so that the node ends. A new process continues from the durable log."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from grampus.consensus.disk_hang_logger import DiskHangLogger
from grampus.consensus.interfaces import Listener, StateMachine, Stopped, error_text
from grampus.consensus.log_limits import IsLight, LogLimits
from grampus.consensus.proposal import Proposal, ProposalPart, divide
from grampus.consensus.single_node.log_writer import LogWriter
from grampus.errors import GrampusError, OutcomeUnknown, Overloaded

log = logging.getLogger("grampus.consensus.solo")


class SingleNodeReplica:
    """Implements `Replica` and `LogWriterCallbacks`. Made by `open`, ended by `close`."""

    def __init__(
        self, folder: Path, machine: StateMachine, limits: LogLimits, is_light: IsLight | None
    ) -> None:
        self._folder = folder
        self._limits = limits
        self._loop = asyncio.get_running_loop()
        self._opened: asyncio.Future[None] = self._loop.create_future()
        self._ended: asyncio.Future[None] = self._loop.create_future()
        #: Set when the replica is being closed or has failed.
        self._leadership_lost = asyncio.Event()
        self._listeners: list[Listener] = []
        #: Set by the owner. Raises Refused for commands that not every member could apply yet.
        self.check_commands: Callable[[Sequence[bytes]], None] = lambda commands: None
        #: Set by the owner. Returns the commands as they enter the log, while this server leads.
        self.stamp_commands: Callable[[Sequence[bytes]], Sequence[bytes]] = lambda same: same
        self._term = 0
        self._applied = 0
        self._in_flight = 0
        self._in_flight_bytes = 0
        #: Proposals without an answer.
        self._outstanding: set[Proposal] = set()
        self._closing = False
        self._failure: BaseException | None = None
        self._writer = LogWriter(folder, machine, limits, self, is_light)
        self._disk_hang_logger = DiskHangLogger(self._writer.disk)

    @classmethod
    async def open(
        cls,
        folder: Path,
        machine: StateMachine,
        *,
        limits: LogLimits | None = None,
        is_light: IsLight | None = None,
    ) -> SingleNodeReplica:
        """Opens the log in `folder`, applies the entries that the machine lacks, and begins a new
        term. `is_light` decides where a batch is applied: see `log_writer`.

        Listeners do not get the events of these entries, so they have to begin with the present
        state of the machine. Raises StorageFailed, LogCorrupt, or the exception of `apply`."""
        replica = cls(folder, machine, limits or LogLimits(), is_light)
        replica._writer.start()
        replica._disk_hang_logger.start()
        try:
            await asyncio.shield(replica._opened)
        except asyncio.CancelledError:
            replica._writer.put(None)
            raise
        return replica

    async def propose(self, commands: Sequence[bytes]) -> list[object]:
        """See `Replica`. Raises ValueError for a command of more than `entry_bytes`, and for more
        than `in_flight_commands` of them."""
        self._check_open()
        self.check_commands(commands)
        commands = self.stamp_commands(commands)
        limits = self._limits
        count, size = len(commands), sum(map(len, commands))
        if not count:
            return []
        if count > limits.in_flight_commands or max(map(len, commands)) > limits.entry_bytes:
            raise ValueError(
                f"at most {limits.in_flight_commands} commands of at most {limits.entry_bytes}"
                f" bytes can be proposed at once, not {count} of up to {max(map(len, commands))}"
            )
        if (
            self._in_flight + count > limits.in_flight_commands
            or self._in_flight_bytes + size > limits.in_flight_bytes
        ):
            raise Overloaded(
                f"{self._in_flight} commands ({self._in_flight_bytes} bytes) wait for the log"
            )
        proposal = Proposal(self._loop.create_future(), count, size)
        self._in_flight += count
        self._in_flight_bytes += size
        self._outstanding.add(proposal)
        for part in divide(proposal, commands, limits.entry_commands, limits.entry_bytes):
            self._writer.put(part)
        return await proposal.future

    async def propose_as_leader(self, commands: Sequence[bytes]) -> list[object]:
        return await self.propose(commands)

    async def read_barrier(self) -> None:
        """Returns immediately, as all answered commands are applied. Raises Stopped."""
        self._check_open()

    async def confirm_leadership(self) -> None:
        """Returns immediately, as there is no other node. Raises Stopped."""
        self._check_open()

    async def wait_until_leader(self) -> None:
        """Returns immediately, as there is no other node. Raises Stopped."""
        self._check_open()

    async def wait_for_leader(self) -> None:
        """Returns immediately, as there is no other node. Raises Stopped."""
        self._check_open()

    async def wait_until_leadership_lost(self, term: int) -> None:
        if term == self._term:
            await self._leadership_lost.wait()

    def subscribe(self, listener: Listener) -> None:
        self._listeners.append(listener)

    @property
    def disk_report_ms(self) -> int:
        """See `SlowDiskDetector.report_ms`."""
        return self._writer.disk.report_ms(time.monotonic())

    @property
    def is_leader(self) -> bool:
        return self._failure is None and not self._closing

    @property
    def leader_address(self) -> str | None:
        return None

    @property
    def term(self) -> int:
        return self._term

    @property
    def applied_index(self) -> int:
        return self._applied

    @property
    def in_flight(self) -> int:
        return self._in_flight

    async def wait_failed(self) -> None:
        """Waits until the log is closed. Raises Stopped, with the reason, if it has failed."""
        await asyncio.shield(self._ended)
        self._raise_failure()

    async def close(self) -> None:
        """Completes the accepted proposals, makes a checkpoint, and closes the files. May be
        repeated.

        Raises Stopped if that fails, and OutcomeUnknown after `LogLimits.close_timeout`."""
        failed_before = self._failure is not None
        if not self._closing:
            self._closing = True
            self._leadership_lost.set()
            self._writer.put(None)
        try:
            async with asyncio.timeout(self._limits.close_timeout):
                await asyncio.shield(self._ended)
        except TimeoutError:
            raise OutcomeUnknown(
                f"the log in {self._folder} did not finish in {self._limits.close_timeout:g} s:"
                " the disk does not respond"
            ) from None
        if not failed_before:
            self._raise_failure()

    def _check_open(self) -> None:
        self._raise_failure()
        if self._closing:
            raise Stopped(f"the log in {self._folder} is closed")

    def _raise_failure(self) -> None:
        if self._failure is not None:
            raise Stopped(f"the log has stopped: {error_text(self._failure)}") from self._failure

    # --- callbacks of the writer

    def on_opened(self, term: int, applied: int) -> None:
        self._term = term
        self._applied = applied
        self._opened.set_result(None)

    def on_committed(
        self, index: int, parts: list[ProposalPart], results: list[object], events: list[object]
    ) -> None:
        """Gives results to the callers of `propose`, and events to the listeners."""
        if self._failure is not None:
            return
        self._applied = index
        at = 0
        for part in parts:
            proposal = part.proposal
            proposal.results += results[at : at + len(part.commands)]
            at += len(part.commands)
            self._in_flight -= len(part.commands)
            self._in_flight_bytes -= part.size
            if len(proposal.results) == proposal.count:
                self._outstanding.discard(proposal)
                if not proposal.future.done():  # the caller may have been cancelled
                    proposal.future.set_result(proposal.results)
        try:
            for listener in self._listeners:
                listener(index, events)
        except Exception as error:
            # The writer continues until it takes the None from its queue, so all outstanding
            # proposals may still be applied.
            self._fail(error, self._outstanding)
            self._writer.put(None)

    def on_ended(self, error: BaseException | None, current: list[ProposalPart]) -> None:
        if error is not None:
            self._fail(error, {part.proposal for part in current})
        self._disk_hang_logger.stop()
        self._ended.set_result(None)

    def _fail(self, error: BaseException, unknown: set[Proposal]) -> None:
        """Ends all proposals: those in `unknown`, and those with a part that was applied, with
        OutcomeUnknown; the others with Stopped. Only the first call has an effect."""
        if self._failure is not None:
            return
        self._failure = error
        self._leadership_lost.set()
        # The message of a GrampusError is sufficient. Other exceptions are bugs: log a traceback.
        bug = None if isinstance(error, GrampusError) else error
        log.error("the log in %s has stopped: %s", self._folder, error_text(error), exc_info=bug)
        for proposal in self._outstanding:
            if not proposal.future.done():
                begun = proposal in unknown or bool(proposal.results)
                failure = (OutcomeUnknown if begun else Stopped)(
                    f"the log has stopped: {error_text(error)}"
                )
                failure.__cause__ = error
                proposal.future.set_exception(failure)
        self._outstanding = set()
        self._in_flight = self._in_flight_bytes = 0
        if not self._opened.done():
            self._opened.set_exception(error)
            self._opened.exception()  # avoids a warning if `open` was cancelled
