"""The replica of one server in a cluster: how it is opened, used and closed.

`ReadyLoop` drives Raft and the log, `Applier` the ledger, and `ProposalForwarder` sends requests to
the leader; they share a `ReplicaState`. If one of them fails, the replica ends permanently, and a
new one has to be opened from the durable files."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from grampus_raft import EntriesLost, ProposalDropped, RaftFatal

from grampus.consensus.disk_hang_logger import DiskHangLogger
from grampus.consensus.initial_members import read_initial_members
from grampus.consensus.interfaces import Listener, Replicated, Stopped, error_text
from grampus.consensus.log_limits import IsLight, LogLimits
from grampus.consensus.members import (
    ROLLED_BACK,
    MemberChange,
    Members,
    NotMember,
    encode_change,
)
from grampus.consensus.raft.forwarding import TIMEOUT_S, ProposalForwarder
from grampus.consensus.raft.log_retention import LogRetention
from grampus.consensus.raft.peer_activity import PeerProgress
from grampus.consensus.raft.proposals import Proposals
from grampus.consensus.raft.read_index import ReadIndexRounds
from grampus.consensus.raft.ready_loop import ReadyLoop
from grampus.consensus.raft.snapshots import SnapshotInstalled, SnapshotReceiver
from grampus.consensus.raft.state import ReplicaState
from grampus.consensus.raft.transport import PeerTransport
from grampus.domain.cluster.member import Member
from grampus.errors import (
    GrampusError,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    Refused,
    VersionMismatch,
    first_error,
)
from grampus.storage.generation import Generation
from grampus.storage.sqlite.errors import Damaged, without_advice
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import HardState

log = logging.getLogger("grampus.consensus.replica")

#: Kind of a change of members that removes one, as raft-rs numbers it.
_REMOVE = 1
#: Seconds within which a client with a watch sends its next request after a change.
WATCH_GAP_S = 0.1


class RaftReplica:
    """Implements `Replica`. Made by `open`, driven by `run`. Used on the event loop only."""

    def __init__(
        self,
        id: int,
        machine: Replicated,
        transport: PeerTransport,
        durable_log: DurableLog,
        snapshot_receiver: SnapshotReceiver,
        initial_members: Members,
        threads: tuple[ThreadPoolExecutor, ThreadPoolExecutor],
        limits: LogLimits,
        is_light: IsLight | None,
        retention: LogRetention,
        seed: int | None,
    ) -> None:
        self.id = id
        self.snapshot_receiver = snapshot_receiver
        self._machine = machine
        self._transport = transport
        self._log = durable_log
        self._log_thread, self._ledger_thread = threads
        self._loop = asyncio.get_running_loop()
        members, applied = Members.decode(machine.members), machine.applied_index
        durable_log.check_continues(applied)
        hard = durable_log.hard_state
        self._state = ReplicaState(
            id, members, initial_members,
            HardState(hard.term, hard.vote, max(hard.commit, applied)), applied, transport.removed,
        )  # fmt: skip
        self._proposals = Proposals(limits)
        self._read_rounds = ReadIndexRounds()
        self._read_rounds.on_applied(applied)
        self._ready_loop = ReadyLoop(
            self._state, durable_log, machine, transport, snapshot_receiver, self._proposals,
            self._read_rounds, threads, limits, is_light, retention, self._expects_commits, seed,
        )  # fmt: skip
        self._forwarder = ProposalForwarder(
            self._state, self._ready_loop, self._proposals, self._read_rounds, transport
        )
        #: None where syncs never run on the event loop.
        self._disk_hang_logger = (
            DiskHangLogger(self._state.log_disk, self._on_hanging) if limits.inline_sync else None
        )
        #: Set by the owner. Raises Refused for commands that not every member could apply yet.
        self.check_commands: Callable[[Sequence[bytes]], None] = lambda commands: None
        #: Set by the owner. Returns the commands as they enter the log, while this server leads.
        self.stamp_commands: Callable[[Sequence[bytes]], Sequence[bytes]] = lambda same: same
        self._forwarder.stamp = lambda commands: self.stamp_commands(commands)
        #: Set by the owner. Returns True while a client of this server watches for changes.
        self.has_watchers: Callable[[], bool] = lambda: False
        #: Loop time until which a client that had a watch is expected to request the next changes.
        self._watched_until = 0.0
        transport.on_reachable = self._ready_loop.on_reachable
        transport.set_members(self._state.known_members)
        transport.removed.add_done_callback(lambda _: self._ready_loop.check_removed())

    @classmethod
    async def open(
        cls,
        id: int,
        generation: Generation,
        machine: Replicated,
        transport: PeerTransport,
        *,
        limits: LogLimits | None = None,
        is_light: IsLight | None = None,
        retention: LogRetention | None = None,
        seed: int | None = None,
        disk: Disk | None = None,
    ) -> RaftReplica:
        """Reads and checks the log. Raises StorageFailed or LogCorrupt."""
        threads = (
            ThreadPoolExecutor(1, thread_name_prefix="grampus-log"),
            ThreadPoolExecutor(1, thread_name_prefix="grampus-ledger"),
        )
        loop = asyncio.get_running_loop()
        disk, retention = disk or Disk(), retention or LogRetention()
        receiver = SnapshotReceiver(generation.folder / "incoming", generation, disk)
        durable_log: DurableLog | None = None
        try:
            durable_log = await loop.run_in_executor(
                threads[0],
                partial(
                    DurableLog.open,
                    generation.log,
                    segment_size=retention.segment_bytes,
                    disk=disk,
                    marks_end=True,
                ),
            )
            await loop.run_in_executor(threads[0], receiver.clear)
            initial = Members() if machine.members else read_initial_members(generation.folder)
            return cls(
                id, machine, transport, durable_log, receiver,
                initial, threads, limits or LogLimits(), is_light,
                retention, seed,
            )  # fmt: skip
        except BaseException:  # including cancellation: there is no owner yet to close these
            if durable_log is not None:
                durable_log.abandon()
            for thread in threads:
                thread.shutdown(wait=False)
            raise

    # --- Replica

    async def propose(self, commands: Sequence[bytes]) -> list[object]:
        """See `Replica`. Raises NoQuorum if there is no leader, and NotLeader if leaders change
        faster than this server can follow; no command was applied in either case."""
        if not commands:
            return []
        try:
            self.check_commands(commands)
        except VersionMismatch:
            # The cluster may have raised its apply version, which this server has yet to learn.
            await self.read_barrier()
            self.check_commands(commands)
        return await self._forwarder.propose(commands)

    async def propose_as_leader(self, commands: Sequence[bytes]) -> list[object]:
        return await self._forwarder.propose_as_leader(commands)

    async def read_barrier(self) -> None:
        await self._forwarder.read_barrier()

    async def confirm_leadership(self) -> None:
        await self._forwarder.read_index()

    async def wait_out_doubt(self) -> None:
        """If the leader is silent, waits a few seconds until it is back or an election begins."""
        await self._state.wait_out_doubt()

    @property
    def is_starved(self) -> bool:
        """Whether this server lacks processor time."""
        return self._ready_loop.stalls.is_starved

    def subscribe(self, listener: Listener) -> None:
        self._ready_loop.listeners.append(listener)

    async def wait_until_leader(self) -> None:
        while not self.is_leader:
            self._state.check_running()
            await self._state.changed.wait()

    async def wait_until_leadership_lost(self, term: int) -> None:
        while self.is_leader and self.term == term:
            await self._state.changed.wait()

    @property
    def is_leader(self) -> bool:
        return self._state.is_leader

    @property
    def leader_address(self) -> str | None:
        member = self.members.find(self.leader_id)
        return None if member is None else member.address

    @property
    def term(self) -> int:
        return self._state.hard_state.term

    @property
    def applied_index(self) -> int:
        return self._state.applied_index

    @property
    def in_flight(self) -> int:
        return self._proposals.in_flight

    # --- state

    async def read_index(self) -> int:
        """Returns a commit index after a majority has confirmed, since this call, that this server
        leads. Raises NotLeader."""
        return await self._forwarder.read_index()

    def removal_reason(self) -> str:
        """Returns why this server is no longer a member, as far as it knows; "" while it is one."""
        return self._state.removal_reason()

    async def wait_until_removed(self) -> str:
        """Waits until this server is removed or being replaced according to the applied members.
        Returns the reason."""
        while not (reason := self.members.removal_reason(self.id)):
            self._state.check_running()
            await self._state.changed.wait()
        return reason

    async def wait_for_leader(self) -> None:
        """See `Replica`."""
        while not self.leader_id:
            self._state.check_running()
            await self._state.changed.wait()

    @property
    def leader_id(self) -> int:
        """Id of the leader; 0 when none is known, and while the disk hangs."""
        return self._state.leader_id

    @property
    def leader_age_ms(self) -> int:
        """Milliseconds since the leader changed, or was lost."""
        return int(1000 * (self._loop.time() - self._state.leader_since))

    @property
    def leader_silence_ms(self) -> int:
        """Milliseconds since the last contact with a leader, or since the start; 0 on the
        leader."""
        heard_at = self._state.leader_heard_at
        return 0 if self.is_leader else int(1000 * (self._loop.time() - heard_at))

    @property
    def vote(self) -> int:
        """Id of the server that got this server's vote in the present term; 0: none yet."""
        return self._state.hard_state.vote

    @property
    def commit_index(self) -> int:
        return self._state.hard_state.commit

    @property
    def last_index(self) -> int:
        return self._log.last_index

    @property
    def members(self) -> Members:
        return self._state.members

    @property
    def known_members(self) -> Members:
        """See `ReplicaState`."""
        return self._state.known_members

    @property
    def failure(self) -> BaseException | None:
        """The exception that has ended the replica, and is the cause of every Stopped; None while
        it runs."""
        return self._state.failure

    @property
    def backlog(self) -> int:
        """Bytes of entries that are committed and not applied."""
        return self._ready_loop.applier.backlog

    @property
    def peer_progress(self) -> dict[int, PeerProgress]:
        """Progress of each peer by id, at most some ticks old; empty unless this server leads."""
        return self._ready_loop.peers

    @property
    def slow_disks(self) -> dict[int, int]:
        """Servers whose disk is slow or hangs, by id, this one included. The values are those of
        `SlowDiskDetector.report_ms`."""
        others = self._ready_loop.peer_disks.current(self._loop.time())
        own = self._state.disk_report_ms
        return others | ({self.id: own} if own else {})

    @property
    def sync_ms(self) -> float | None:
        """The median duration of recent syncs of the log; None before the first."""
        seconds = self._state.log_disk.samples.median_s
        return None if seconds is None else round(1000 * seconds, 3)

    @property
    def leader_changes(self) -> int:
        """How many times this replica has learned of a new leader."""
        return self._state.leader_changes

    def count_elections(self, within_s: float) -> int:
        """Returns how many new terms have got a leader in the last seconds, up to a limit."""
        now = self._loop.time()
        return sum(now - at < within_s for at in self._state.elections)

    def _on_hanging(self, seconds: float) -> None:
        """Called on the thread of the `DiskHangLogger`."""
        if self._ready_loop.blocks_loop:
            self._transport.send_disk_report_from_thread(int(1000 * seconds))

    def _expects_commits(self) -> bool:
        """Returns True while a client of this server waits for the next commit, or had a watch
        within the last `WATCH_GAP_S`."""
        now = self._loop.time()
        if self.has_watchers():
            self._watched_until = now + WATCH_GAP_S
        return (
            self._forwarder.pending_requests > 0
            or self._read_rounds.has_waiters
            or now < self._watched_until
        )

    # --- messages from peers

    def step(self, messages: list[bytes]) -> None:
        """Queues Raft messages of an authenticated peer, in order, or drops them if there are too
        many."""
        self._ready_loop.step(messages)

    def on_peer_heard(self, peer: int, messages: list[bytes], expects_commits: bool) -> None:
        """Handles a frame of a peer, which has no messages if it is a probe or a disk report.
        `expects_commits` is True while a client of the peer waits for the next commit."""
        if messages:
            self._ready_loop.on_heard(peer, messages[-1])
        self._ready_loop.commit_notifier.on_peer_heard(peer, expects_commits)

    def on_disk_report(self, peer: int, report_ms: int) -> None:
        """Handles the state of a peer's disk: see `SlowDiskDetector.report_ms`."""
        self._ready_loop.peer_disks.on_report(peer, self._loop.time(), report_ms)

    def add_contact(self, member: Member) -> None:
        """Connects to a server of this cluster and history that sent Hello, even if it is not a
        known member. It must be neither removed nor being replaced."""
        self._transport.add_contact(member)

    # --- changes of members, on the leader only

    async def change_members(
        self, changes: list[tuple[int, int]], change: MemberChange, *, joint: bool = False
    ) -> None:
        """Changes the members; returns when the change is applied. `changes` are pairs (0 voter |
        1 remove | 2 learner, id).

        Raises NotLeader, Overloaded while an earlier change is under way or if one has just been
        applied, or Refused if raft-rs rejects this one. The members do not change in these cases.
        Also raises OutcomeUnknown."""
        self._check_leader()
        members = self.members
        back = [id for kind, id in changes if kind != _REMOVE and id in members.removed]
        if back:
            raise Refused(
                f"server {back[0]} was removed, and its id cannot be used again: join with an empty"
                " folder"
            )
        part = self._proposals.admit_change(self._loop.time() + TIMEOUT_S)

        def propose() -> None:
            if self.members is not members:
                # The caller has decided on the basis of the members before that. Raft would accept
                # a vote for a server that was removed meanwhile.
                changed = Overloaded("the members have just changed: try again")
                self._proposals.on_dropped([[part]], changed)
                return
            try:
                index, term = self._ready_loop.node.propose_conf_change(
                    changes, 1 if joint else 0, encode_change(change)
                )
            except ProposalDropped as error:
                reason = self._ready_loop.drop_reason(error)
                if not isinstance(reason, NotLeader):
                    reason = Overloaded(f"the members cannot change yet: {error}; try again")
                self._proposals.on_dropped([[part]], reason)
            except ValueError as error:
                refused = Refused(f"this change of members cannot be made: {error}")
                self._proposals.on_dropped([[part]], refused)
            else:
                self._proposals.on_proposed(index, term, [[part]])

        self._ready_loop.call_between_turns(propose)
        await part.proposal.future

    async def transfer_leadership(self, to: int) -> None:
        """Begins to transfer leadership to another voter, and returns immediately. Raises NotLeader
        or Refused."""
        self._check_leader()
        if to not in self.members.voters:
            raise Refused(f"server {to} is not a voter: only a voter can lead")
        ready_loop = self._ready_loop
        ready_loop.call_between_turns(partial(ready_loop.node.transfer_leader, to))

    def _check_leader(self) -> None:
        self._state.check_running()
        if not self.is_leader:
            raise NotLeader("this server does not lead", self.leader_address)

    # --- run and end

    async def run(self) -> None:
        """Runs until cancelled. Raises SnapshotInstalled when a snapshot has replaced the ledger,
        so that everything must be opened again; otherwise the reason of the failure."""
        if self._disk_hang_logger is not None:
            self._disk_hang_logger.start()
        ready_loop = self._ready_loop
        try:
            async with asyncio.TaskGroup() as group:
                for part in (
                    ready_loop.run(),
                    ready_loop.run_ticks(),
                    ready_loop.snapshots.run(),
                    ready_loop.applier.run(),
                ):
                    group.create_task(part)
        except BaseExceptionGroup as errors:  # a cancellation is not in a group
            first = first_error(errors)
            if isinstance(first, EntriesLost):
                log.error("%s", first)
                first = NotMember(ROLLED_BACK)
            self._fail(first)
            raise first from None
        finally:
            self._fail(Stopped("this server stops"))
            await self._close()

    async def _close(self) -> None:
        """Closes log and threads. After a normal stop, a last checkpoint makes the ledger
        durable."""
        stopped = isinstance(self._state.failure, Stopped)
        loop = self._loop
        try:
            await self._ready_loop.applier.wait_for_background()
            # Even without a checkpoint this waits for the calls that still run on the thread, so
            # that the owner may close the ledger.
            last_call = self._machine.checkpoint if stopped else _nothing
            await loop.run_in_executor(self._ledger_thread, last_call)
            close_log = self._log.close if stopped else self._log.abandon
            await loop.run_in_executor(self._log_thread, close_log)
        finally:
            if self._disk_hang_logger is not None:
                self._disk_hang_logger.stop()
            self._log_thread.shutdown(wait=False)
            self._ledger_thread.shutdown(wait=False)

    def _fail(self, error: BaseException) -> None:
        """Fails all proposals and read barriers. Only the first call has an effect."""
        if self._state.failure is not None:
            return
        self._state.failure = error
        if isinstance(error, Damaged):  # The server may repair itself, and says so if it can't.
            log.error("this server has found damage: %s", without_advice(error))
        elif not isinstance(error, (Stopped, SnapshotInstalled)):
            bug = None if isinstance(error, (GrampusError, RaftFatal)) else error
            log.error("this server stops: %s", error_text(error), exc_info=bug)
        reason = f"this server has stopped: {error_text(error)}"
        stopped, unknown = Stopped(reason), OutcomeUnknown(reason)
        stopped.__cause__ = unknown.__cause__ = error
        self._proposals.fail_all(stopped, unknown)
        self._read_rounds.stop(stopped)
        self._state.notify_changed()


def _nothing() -> None:
    return
