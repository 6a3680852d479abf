"""Compares the ledgers of all servers regularly. Each computes a checksum at the same log entry and
reports it through the log.

The checksum of the majority of voters is right. A server with another one, even the leader, has a
ledger that must not be used any more: it is damaged, or another program has applied commands
differently. That server fetches another ledger (`server/repair/`). A copy is no witness until it
has agreed with the others once. A server that has too many rounds waiting skips the next.

The rows are read on a thread, in a read transaction that began at the entry, while new entries are
applied. The thread sleeps as long as it works. Checkpoints wait until it has finished, so the log
grows meanwhile.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from grampus.clock import Clock
from grampus.consensus.interfaces import Replica, Stopped
from grampus.errors import GrampusError
from grampus.ledger.checksum import ChecksumVotes, checksum
from grampus.ledger.commands import ReportChecksum, TakeChecksum, encode_command
from grampus.storage.sqlite import Database, StorageFailed
from grampus.system.side_work import contained

log = logging.getLogger("grampus.audit")

#: Time between two rounds, in seconds.
INTERVAL_S = 600.0
#: How long the thread works before it sleeps for the same time, in seconds.
MAX_WORK_S = 0.002
#: Seconds between two looks at a round, and that the others may take beyond twice this one's time.
POLL_S, REPORT_TIMEOUT_S = 0.5, 30.0


class Audit:
    """Implements the auditor of the ledger, which is called where entries are applied. The other
    methods run on the event loop."""

    max_open_rounds = 3

    def __init__(
        self,
        replica: Replica,
        server: int,
        name: str,
        voters: Callable[[], Collection[int]],
        clock: Clock,
        copy_mark: Path | None = None,
    ) -> None:
        """`copy_mark` is that of the ledger's `Generation`."""
        self._copy_mark = copy_mark if copy_mark is not None and copy_mark.exists() else None
        self._replica = replica
        self._server = server
        self._name = name
        self._voters = voters
        self._clock = clock
        self._loop = asyncio.get_running_loop()
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="grampus-audit")
        self._votes = ChecksumVotes()
        self._rounds: asyncio.Queue[tuple[int, Database]] = asyncio.Queue()
        #: The rounds whose checksum this server has yet to compute.
        self._open_rounds: set[int] = set()
        self._differing: list[list[int]] = []
        self._begun_at = self._agreed_at = clock.ticks()
        self._ending = False
        #: Checksums of this server for the last rounds, by log index.
        self.checksums: dict[int, str] = {}

    # -- called where entries are applied

    def on_checksum_requested(self, index: int, reader: Database) -> None:
        """Starts to compute a checksum through `reader`, whose transaction began at the log entry.
        Skips the round if too many are open."""
        self._begun_at = self._clock.ticks()
        if len(self._open_rounds) >= self.max_open_rounds or self._ending:
            reader.close()
            return
        self._open_rounds.add(index)
        self._loop.call_soon_threadsafe(self._queue_round, index, reader)

    def on_checksum_reported(self, index: int, server: int, sum: str) -> str:
        """Counts the reported checksum of a server. Returns why this server has to stop if its own
        checksum is not that of the majority, else ""."""
        self._votes.add(index, server, sum)
        voters = self._voters()
        self._note_outcome(index, voters)
        if self._votes.is_split(index, voters):
            log.error(
                "ALARM: the ledgers of the servers differ at entry %d, and no majority has the"
                " same: it is unknown which one is correct",
                index,
            )
        own, agreed = self.checksums.get(index), self._votes.majority(index, voters)
        if own is None or agreed is None or own == agreed:
            return ""
        return (
            f"the ledger of server {self._name} is not that of the majority at entry {index}: it is"
            " damaged, and must not be used any more"
        )

    def _note_outcome(self, index: int, voters: Collection[int]) -> None:
        sums, agreed = self.outcome(index)
        disputed = {server for group in self._differing for server in group if server in voters}
        if len(groups := self._votes.groups(index)) > 1:
            self._differing = groups
        elif agreed is not None and disputed <= sums.keys():
            self._differing = []
        if agreed is None:
            return
        self._agreed_at = self._clock.ticks()
        # A learner may have been compared with its source alone.
        if self._copy_mark and self._server in voters and self.checksums.get(index) == agreed:
            self._copy_mark.unlink(missing_ok=True)
            self._copy_mark = None

    # -- on the event loop

    def differing(self) -> list[list[int]]:
        """Returns Raft ids, grouped by equal ledgers, from when two differ until they agree."""
        return self._differing

    def unconfirmed_ms(self) -> int:
        """Returns the time since the last successful comparison, or since the start."""
        return self._clock.ticks() - self._agreed_at

    def seconds_since_round(self) -> float:
        return (self._clock.ticks() - self._begun_at) / 1000

    async def compare(self) -> bool:
        """Runs a round, and returns whether it has confirmed this ledger. Raises as `propose`."""
        began, index = self._loop.time(), await self.begin_round()
        await self._replica.read_barrier()
        while True:
            await asyncio.sleep(POLL_S)
            if index not in self._open_rounds:
                break
        deadline = 2 * self._loop.time() - began + REPORT_TIMEOUT_S
        while index in self.checksums and self._loop.time() < deadline:
            if (agreed := self.outcome(index)[1]) is not None:
                return agreed == self.checksums[index]
            await asyncio.sleep(POLL_S)
        return False

    async def compare_copy(self, is_connected: Callable[[int], bool]) -> None:
        """Has a copied ledger compared as soon as this server votes, and all voters are there."""
        while self._copy_mark is not None:
            voters = self._voters()
            if self._server in voters and all(map(is_connected, set(voters) - {self._server})):
                try:
                    await self.begin_round()
                    return
                except GrampusError as error:
                    log.debug("the copied ledger is compared later: %s", error)
            await asyncio.sleep(POLL_S)

    async def begin_round(self) -> int:
        """Starts a round and returns its log index. Raises NoQuorum, OutcomeUnknown."""
        (index,) = await self._replica.propose([encode_command(TakeChecksum(self._clock.now()))])
        assert isinstance(index, int)
        return index

    def outcome(self, index: int) -> tuple[dict[int, str], str | None]:
        """Returns the reported checksums of a round by server id, and that of the majority or
        None."""
        return self._votes.sums(index), self._votes.agreed(index, self._voters())

    def _queue_round(self, index: int, reader: Database) -> None:
        if self._ending:
            reader.close()
        else:
            self._rounds.put_nowait((index, reader))

    async def run(self) -> None:
        """Runs until it is cancelled. Raises StorageFailed when the ledger cannot be read."""
        try:
            while True:
                index, reader = await self._rounds.get()
                with contained("comparing the ledgers", (Stopped, StorageFailed)):
                    await self._run_round(index, reader)
        finally:
            self._ending = True
            while not self._rounds.empty():
                self._rounds.get_nowait()[1].close()
            self._thread.shutdown(wait=False)

    async def _run_round(self, index: int, reader: Database) -> None:
        computing = self._loop.run_in_executor(self._thread, self._compute, reader)
        try:
            sum = await asyncio.shield(computing)
        except asyncio.CancelledError:
            self._ending = True
            await asyncio.wait([computing])  # the thread ends at its next pause
            computing.exception()
            raise
        finally:
            self._open_rounds.discard(index)
        self.checksums = {**dict(list(self.checksums.items())[-3:]), index: sum}
        try:
            server = -self._server if self._copy_mark else self._server
            report = ReportChecksum(self._clock.now(), index, server, sum)
            await self._replica.propose([encode_command(report)])
        except Stopped:
            raise
        except GrampusError as error:
            log.warning("the checksum of entry %d could not be reported: %s", index, error)

    def _compute(self, reader: Database) -> str:
        began = time.monotonic()

        def rest() -> None:
            nonlocal began
            if self._ending:
                raise Stopped("this server stops")
            worked = time.monotonic() - began
            if worked >= MAX_WORK_S:
                time.sleep(worked)
                began = time.monotonic()

        try:
            return checksum(reader, rest)
        finally:
            reader.close()


class AuditRounds:
    """Implements `LeaderService`: starts the regular rounds."""

    def __init__(
        self,
        replica: Replica,
        clock: Clock,
        voters: Callable[[], Collection[int]],
        since_round_s: float = 0.0,
    ) -> None:
        """`since_round_s` is the time since the last round, which an earlier leader has begun."""
        self._first_pause = max(0.0, INTERVAL_S - since_round_s)
        self._replica = replica
        self._clock = clock
        self._voters = voters
        self._stopping = False

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        return

    def stop(self) -> None:
        self._stopping = True

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped."""
        pause = self._first_pause
        while True:
            await asyncio.sleep(pause)
            pause = INTERVAL_S
            if self._stopping:
                return
            if len(self._voters()) < 2:
                continue  # there is no other ledger
            try:
                await self._replica.propose([encode_command(TakeChecksum(self._clock.now()))])
            except Stopped:
                return
            except GrampusError as error:
                log.warning("a comparison of the ledgers could not be started: %s", error)
