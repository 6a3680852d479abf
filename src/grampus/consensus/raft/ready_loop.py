"""The Ready loop of raft-rs: the only code that drives a `RaftNode` and its durable log.

A turn is one iteration of the loop. It sends the messages that need no sync, writes entries and
vote durably with one sync, sends the messages that had to wait for the sync, and gives committed
entries to the applier. If clients wait on other servers, those servers are notified of the commit
before it is applied here. No input reaches the node during a sync, so batches grow under load. A
server whose sync hangs therefore sends nothing, and the others elect another leader. Any failure
here ends the replica.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from math import inf
from typing import Any, TypeVar

from grampus_raft import ProposalDropped, RaftError, RaftFatal

from grampus.consensus.interfaces import Listener, Replicated
from grampus.consensus.log_limits import IsLight, LogLimits
from grampus.consensus.members import Conf, Members, cause_of_refusal
from grampus.consensus.raft.applier import Applier, Committed
from grampus.consensus.raft.async_log import AsyncLog
from grampus.consensus.raft.busy_peers import BusyPeers, asks_for_pre_votes
from grampus.consensus.raft.commit_notifier import CommitNotifier
from grampus.consensus.raft.election_causes import Before, explain_change
from grampus.consensus.raft.log_disk_monitor import LogDiskMonitor
from grampus.consensus.raft.log_retention import LogRetention
from grampus.consensus.raft.node import MAX_ELECTION_TICKS, make_node
from grampus.consensus.raft.peer_activity import PeerActivity, PeerProgress
from grampus.consensus.raft.proposals import Proposals
from grampus.consensus.raft.read_index import ReadIndexRounds
from grampus.consensus.raft.snapshots import SnapshotInstalled, SnapshotReceiver, SnapshotSender
from grampus.consensus.raft.stalls import Stalls
from grampus.consensus.raft.state import ROLE_CANDIDATE, ROLE_LEADER, ReplicaState
from grampus.consensus.raft.transport import PeerTransport
from grampus.consensus.slow_disk import SLOW_SYNC_S, PeerDisks
from grampus.domain.cluster.pace import MAX_BUSY_S
from grampus.errors import GrampusError, NoQuorum, NotLeader, Overloaded, Refused
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import Entry, HardState
from grampus.system.thread_progress import ThreadProgress

log = logging.getLogger("grampus.consensus.turns")
T = TypeVar("T")

#: Milliseconds of a Raft tick.
TICK_MS = 50
#: Milliseconds of a tick while there is certainly no leader, and number of such ticks, which is
#: enough for one election. If the votes take longer than that, the normal ticks follow.
HURRIED_TICK_MS, HURRIED_TICKS = 10, 2 * MAX_ELECTION_TICKS
#: A leader whose ticks are skipped or late sends a heartbeat after this many seconds.
HEARTBEAT_GAP_S = 0.12
#: Type of a message that carries a snapshot, as raft-rs numbers it.
MESSAGE_SNAPSHOT = 7
#: Maximum bytes of received messages that wait for the node. Further ones are dropped; Raft repeats
#: them.
MAX_INBOX_BYTES = 64 * 1024 * 1024
#: Maximum bytes of entries that are committed and not yet applied. While there are more, all
#: received messages are dropped.
MAX_BACKLOG_BYTES = 256 * 1024 * 1024
#: Ticks between two checks of the progress of the peers.
PEER_CHECK_TICKS = 4


class ReadyLoop:
    """The driver of one `RaftNode`, with its log and its waiting input.

    `run` and `run_ticks` are its two tasks. All other methods are called on the event loop."""

    def __init__(
        self,
        state: ReplicaState,
        durable_log: DurableLog,
        machine: Replicated,
        transport: PeerTransport,
        snapshot_receiver: SnapshotReceiver,
        proposals: Proposals,
        read_rounds: ReadIndexRounds,
        threads: tuple[ThreadPoolExecutor, ThreadPoolExecutor],
        limits: LogLimits,
        is_light: IsLight | None,
        retention: LogRetention,
        expects_commits: Callable[[], bool],
        seed: int | None,
    ) -> None:
        """`threads` are those of the log and of the ledger. `expects_commits` returns True while a
        client of this server waits for the next commit."""
        self._state = state
        self.node = make_node(state, durable_log, seed)
        #: Called for each applied entry, in order.
        self.listeners: list[Listener] = []
        #: By peer, as of the last check; empty unless this server leads.
        self.peers: dict[int, PeerProgress] = {}
        self._peer_activity = PeerActivity()
        self.peer_disks = PeerDisks()
        self._disk_monitor = LogDiskMonitor(
            state, proposals, read_rounds, transport, expects_commits
        )
        self.snapshots = SnapshotSender(
            snapshot_receiver.folder.with_name("snapshots"),
            machine,
            transport,
            self._on_snapshot_delivered,
        )
        self.applier = Applier(machine, self, limits, is_light, self._on_ledger_thread)
        read_rounds.on_waiting = self.applier.hurry
        self._log = AsyncLog(
            durable_log, threads[0], state.log_disk, limits.inline_sync, lambda: self._next_tick
        )
        self._log_thread, self._ledger_thread = threads
        self._ledger_progress = ThreadProgress()
        self._transport = transport
        self._snapshot_receiver = snapshot_receiver
        self._proposals = proposals
        self._read_rounds = read_rounds
        self._retention = retention
        self._expects_commits = expects_commits
        self._loop = asyncio.get_running_loop()
        self.commit_notifier = CommitNotifier(
            self._other_members, self._send_commit, self._loop.call_later
        )
        self._wake = asyncio.Event()
        #: Ticks that the node has not received yet, and loop time of the next one.
        self._ticks = 0
        self._next_tick = inf
        self._ticks_since_peer_check = 0
        self.stalls = Stalls()
        self._busy_peers = BusyPeers(state.id, self._probe)
        #: Loop time of the last tick that raft-rs got, or of the last heartbeat in place of one.
        self._paced_at = -inf
        #: Whether the leader's last message has asked for pre-votes.
        self._has_leader_resigned = False
        #: Number of ticks that will still be short.
        self._hurried_ticks = 0
        self._inbox: list[bytes] = []
        self._inbox_bytes = 0
        #: Calls of the node that wait for the end of the turn: raft-rs does not allow them earlier.
        self._calls: list[Callable[[], None]] = []
        #: Committed entries that were not given to the applier yet.
        self._committed: list[Committed] = []
        #: Entries up to this index are to be deleted from memory and disk; 0: none.
        self._compact_to = 0
        #: True if a witness has to be written after this turn. A witness proves that the records
        #: before it were durable; other records do so, too, but may not follow for a long time.
        self._needs_witness = False

    # --- input

    def wake(self) -> None:
        """Makes `run` handle the waiting input."""
        self._wake.set()

    def step(self, messages: list[bytes]) -> None:
        """Queues messages of an authenticated peer, in order, or drops them if a limit is
        reached."""
        size = sum(map(len, messages))
        if self._inbox_bytes + size > MAX_INBOX_BYTES or self.applier.backlog > MAX_BACKLOG_BYTES:
            return
        self._inbox.extend(messages)
        self._inbox_bytes += size
        self._wake.set()

    def call_between_turns(self, call: Callable[[], None]) -> None:
        """Queues a call of the node, which `run` makes before the next turn."""
        self._calls.append(call)
        self._wake.set()

    async def run_ticks(self) -> None:
        """Counts a tick every `TICK_MS`, or sooner: see `on_reachable`.

        After a delay, missed ticks are not repeated, so that messages which arrived meanwhile are
        handled before an election starts."""
        due = self._loop.time()
        while True:
            length = TICK_MS
            if self._state.leader_id:
                self._hurried_ticks = 0
            elif self._hurried_ticks:
                length, self._hurried_ticks = HURRIED_TICK_MS, self._hurried_ticks - 1
            due = self._next_tick = max(due + length / 1000, self._loop.time())
            await asyncio.sleep(due - self._loop.time())
            self._ticks += 1
            self._wake.set()
            now = self._loop.time()
            self.stalls.on_tick(now - due)
            if now - due > TICK_MS / 1000:
                self._state.log_disk.on_delay(due, now)
            if self._ledger_progress.has_advanced():
                self._state.ledger_disk.on_start(now)
            self._proposals.expire(now)
            self._disk_monitor.check(now)

    def on_reachable(self, peer: int, reachable: bool) -> None:
        """Shortens the next election timeout if there is certainly no leader: the process of the
        leader has ended, or this server knows none and has just connected to a peer.

        This only saves time. If the server is wrong, it fails in the pre-vote, and disturbs no
        leader."""
        state = self._state
        if not reachable and peer == state.raft_leader and not state.leader_gone:
            state.leader_gone, state.leader_since = True, self._loop.time()
            state.notify_changed()
        elif not reachable or state.raft_leader:
            return
        self._hurried_ticks = HURRIED_TICKS

    def on_heard(self, peer: int, message: bytes) -> None:
        """Handles the arrival of a peer's newest Raft message."""
        state, now = self._state, self._loop.time()
        if asks_for_pre_votes(message):
            self._busy_peers.forget(peer)
            if peer == state.raft_leader:
                self._has_leader_resigned = True
            return
        self._busy_peers.on_heard(peer, now)
        if peer == state.raft_leader:
            self._has_leader_resigned = False
            state.on_leader_heard()

    # --- the loop

    async def run(self) -> None:
        """Runs until cancelled. Raises SnapshotInstalled, or the reason of a failure."""
        node = self.node
        if self._state.members.conf == ([self._state.id], [], [], [], False):
            node.campaign()  # the only voter need not wait for an election timeout
            self._wake.set()
        while True:
            await self._wake.wait()
            self._wake.clear()
            self._feed_node()
            while (ready := node.ready()) is not None:
                await self._handle_ready(ready)
                self._feed_node()
            self._hand_over_committed()
            self._disk_monitor.check_recovered(self._loop.time())
            if self._needs_witness:
                self._needs_witness = False
                await self._log.write_witness()
            elif self._state.log_disk.samples.wants_probe(self._loop.time()):
                await self._log.append([], self._log.hard_state)

    @property
    def blocks_loop(self) -> bool:
        """See `AsyncLog.blocks_loop`."""
        return self._log.blocks_loop

    def _feed_node(self) -> None:
        """Gives all waiting input to the node, between two turns: at most one tick, then messages,
        calls, proposals and read index requests."""
        node = self.node
        if self._ticks:
            self._ticks = 0
            self._tick()
            self._ticks_since_peer_check += 1
            if self._ticks_since_peer_check >= PEER_CHECK_TICKS:
                self._check_peers()
        if self._inbox:
            inbox, self._inbox, self._inbox_bytes = self._inbox, [], 0
            self._step_node(inbox)
        if self._calls:
            calls, self._calls = self._calls, []
            for call in calls:
                self._call_node(call)
        if self._state.role == ROLE_LEADER:
            self._propose_waiting()
            self._read_rounds.start_round(node.read_index)

    def _tick(self) -> None:
        """Gives raft-rs a tick, unless this server waits for a busy peer."""
        now = self._loop.time()
        waits = self._waits_for_busy_peers(now)
        if self._state.role == ROLE_LEADER and now - self._paced_at >= HEARTBEAT_GAP_S:
            self._paced_at = now
            # A round that serves no barrier is only a heartbeat. Before its first commit, a leader
            # can't start one, and needs the tick.
            if not self.node.read_index(self._read_rounds.new_context()):
                waits = False
        if not waits:
            self._paced_at = now
            self.node.tick()

    def _waits_for_busy_peers(self, now: float) -> bool:
        state, peers = self._state, self._busy_peers
        peers.on_tick(now)
        if state.role == ROLE_LEADER:
            return peers.leader_waits(state.members)
        if state.role == ROLE_CANDIDATE:
            return peers.candidate_waits(state.members)
        return peers.follower_waits(state.leader_id)

    def _probe(self, peer: int) -> float:
        """Like `PeerTransport.probe`, but a peer that reports a bad disk isn't worth the wait."""
        if self._has_bad_disk(peer):
            return inf
        return self._transport.probe(peer, self._expects_commits())

    def _has_bad_disk(self, peer: int) -> bool:
        return self.peer_disks.current(self._loop.time()).get(peer, 0) >= 1000 * SLOW_SYNC_S

    def _call_node(self, call: Callable[[], None]) -> None:
        """Runs a queued call. raft-rs may refuse it if the state has changed since it was
        queued."""
        try:
            call()
        except RaftFatal:
            raise
        except (ValueError, RaftError) as error:
            log.info("raft-rs refused a call: %s", error)

    def _step_node(self, messages: list[bytes]) -> None:
        try:
            self.node.step(messages)
        except ValueError:
            # None of them was handled. They are repeated one by one, so that only the invalid ones
            # are dropped.
            for message in messages:
                try:
                    self.node.step([message])
                except ValueError as error:
                    log.warning("an invalid message of a server is dropped: %s", error)

    def _propose_waiting(self) -> None:
        entries = self._proposals.take_entries()
        if not entries:
            return
        parts = [entry_parts for _, entry_parts in entries]
        try:
            index, term = self.node.propose([payload for payload, _ in entries])
        except ProposalDropped as error:
            reason = self.drop_reason(error)
            if not isinstance(reason, NotLeader):
                reason = Overloaded(f"too much waits for a majority of servers: {error}")
            self._proposals.on_dropped(parts, reason)
        else:
            self._proposals.on_proposed(index, term, parts)
            self.commit_notifier.on_entries_sent()

    def drop_reason(self, error: ProposalDropped) -> GrampusError:
        """Returns NotLeader if another leader may accept the proposal, otherwise Refused. In both
        cases nothing was appended."""
        status = self.node.status()
        if status["role"] != ROLE_LEADER or status["transferee"]:
            return NotLeader(f"the leader does not accept it: {error}")
        return Refused(f"the leader does not accept it: {error}")

    async def _handle_ready(self, ready: Any) -> None:
        """Executes one `Ready` of raft-rs, in the order that the docstring of this module gives."""
        must_sync, hard, entries, snapshot, messages, persisted, committed, reads, soft = ready
        state = self._state
        commit_before = state.hard_state.commit
        if hard is not None:
            state.hard_state = HardState(*hard)
            durable = self._log.hard_state
            if hard[:2] != (durable.term, durable.vote):
                # raft-rs lets a sole voter send its new term to learners before the term is
                # durable. After a crash it could lead in the same term again.
                messages, persisted = [], [*messages, *persisted]
                # A vote may be the last record for a long time.
                self._needs_witness = True
        if soft is not None:
            self._on_role_change(*soft)
        self._disk_monitor.check_recovered(self._loop.time())
        self._send(messages)
        self._hand_over_committed()
        if snapshot is not None:
            await self._install_snapshot(snapshot)
        if must_sync:
            await self._log.append(
                [
                    Entry(index, term, data, kind, context)
                    for index, term, kind, data, context in entries
                ],
                state.hard_state,
            )
        self._send(persisted)
        commit, more_messages, more_committed = self.node.advance()
        if commit is not None:
            state.hard_state = HardState(state.hard_state.term, state.hard_state.vote, commit)
        self._send(more_messages)
        for index, context in reads:
            self._read_rounds.on_confirmed(index, context)
        self._committed += [*committed, *more_committed]
        notified = (
            state.role == ROLE_LEADER
            and state.hard_state.commit > commit_before
            and self.commit_notifier.on_commit()
        )
        if not notified or self._compact_to:
            self._hand_over_committed()
        if self._compact_to:
            await self._compact()

    def _hand_over_committed(self) -> None:
        """Gives committed entries to the applier.

        This happens at the end of the turn that has committed them. If a client of another server
        waits for them, it happens in the next turn, after the message that notifies that server."""
        if self._committed:
            committed, self._committed = self._committed, []
            # A server that led before may have proposals whose callers wait.
            is_awaited = (
                self._state.role == ROLE_LEADER
                or self._proposals.in_flight > 0
                or self._expects_commits()
            )
            self.applier.put(committed, may_wait=not is_awaited)

    # --- the log

    async def _on_ledger_thread(self, call: Callable[..., T], *args: Any) -> T:
        self._state.ledger_disk.on_start(self._loop.time())
        try:
            return await self._loop.run_in_executor(
                self._ledger_thread, self._ledger_progress.call, call, *args
            )
        finally:
            self._state.ledger_disk.on_end(self._loop.time())

    async def _compact(self) -> None:
        """Deletes old entries from memory and disk."""
        index, self._compact_to = self._compact_to, 0
        self.node.compact(index)
        await self._log.compact(index + 1)

    async def _install_snapshot(self, snapshot: tuple[int, int, Conf, bytes]) -> None:
        """Makes the received ledger the next generation. Raises SnapshotInstalled, which ends this
        replica."""
        index, term, _, manifest = snapshot
        hard = HardState(self._state.hard_state.term, self._state.hard_state.vote, index)
        await self._loop.run_in_executor(
            self._log_thread, self._snapshot_receiver.install, index, term, manifest, hard
        )
        raise SnapshotInstalled(f"a snapshot of index {index} is installed")

    # --- leader and peers

    def _on_role_change(self, leader: int, role: int) -> None:
        state = self._state
        was_leader = state.role == ROLE_LEADER
        if was_leader and state.hard_state.term == state.led_term:
            # Its early pre-vote tells the followers that it has given up, and isn't just busy.
            self._hurried_ticks = MAX_ELECTION_TICKS
        elif not was_leader and state.raft_leader and state.leader_silence_s >= MAX_BUSY_S:
            # After so long a wait, leases have no time for a slow retry of a split vote.
            self._hurried_ticks = HURRIED_TICKS
        self._note_election(leader, role)
        self._busy_peers.on_role_change()
        if leader != state.raft_leader:
            state.leader_changes += bool(leader)
            state.leader_since = self._loop.time()
        state.raft_leader, state.role, state.leader_gone = leader, role, False
        if was_leader and role != ROLE_LEADER:
            lost = NotLeader("this server is no longer the leader")
            self._proposals.on_leadership_lost(lost)
            self._read_rounds.fail_requests(lost)
            self.commit_notifier.stop()
            self.peers, self._peer_activity = {}, PeerActivity()
        if role == ROLE_LEADER:
            self.applier.hurry()
            log.info("this server leads in term %d", state.hard_state.term)
        elif leader:
            log.info("server %s leads in term %d", self._name(leader), state.hard_state.term)
        state.notify_changed()

    def _note_election(self, leader: int, role: int) -> None:
        state, now = self._state, self._loop.time()
        name = self._name(state.raft_leader) if state.raft_leader else ""
        before = Before(
            role=state.role,
            leader=name,
            is_leader_gone=state.leader_gone,
            has_resigned=self._has_leader_resigned,
            has_bad_disk=self._has_bad_disk(state.raft_leader),
            silence_s=state.leader_silence_s,
        )
        self._has_leader_resigned = False
        has_new_term = state.hard_state.term > state.led_term
        if explanation := explain_change(before, role, has_new_term):
            log.info("%s", explanation)
        if leader and has_new_term:
            if state.led_term:
                state.elections.append(now)
            state.led_term = state.hard_state.term

    def _name(self, id: int) -> str:
        member = self._state.known_members.find(id)
        return member.name if member else str(id)

    def _send(self, messages: list[tuple[int, int, bytes]]) -> None:
        if not messages:
            return
        by_peer: dict[int, list[tuple[int, bytes]]] = {}
        for to, kind, data in messages:
            by_peer.setdefault(to, []).append((kind, data))
        for to, outgoing in by_peer.items():
            for kind, data in outgoing:
                if kind == MESSAGE_SNAPSHOT:
                    self.snapshots.send(to, data)
            plain = [data for kind, data in outgoing if kind != MESSAGE_SNAPSHOT]
            if plain and not self._transport.send(to, plain, self._expects_commits()):
                self._calls.append(partial(self.node.report_unreachable, to))

    def _other_members(self) -> list[int]:
        return [member.id for member in self._state.members.servers if member.id != self._state.id]

    def _send_commit(self, to: list[int]) -> None:
        self.call_between_turns(partial(self.node.tell_commit, to))

    def _check_peers(self) -> None:
        """Updates the progress of the peers, and the snapshots that they need."""
        self._ticks_since_peer_check = 0
        self._read_rounds.drop_abandoned()
        now, applied = self._loop.time(), self._state.applied_index
        if self._state.role != ROLE_LEADER:
            # No peer waits for a snapshot of a follower; this only deletes an old copy in time.
            self.snapshots.check_peers(False, {}, applied, now)
            return
        status = self.node.status()
        # Peers have nothing to answer while this server is held up, so that time doesn't count.
        self.peers = self._peer_activity.update(now - self.stalls.total_s, status["peers"])
        wanted = status["snapshot_wanted_by"] != 0
        for peer in self.snapshots.check_peers(wanted, self.peers, applied, now):
            self.node.report_snapshot(peer, False)
        copy = self.snapshots.pop_new_copy()
        if copy is not None and copy.index >= status["first"] - 1:
            self.node.set_snapshot(copy.index, copy.conf, copy.manifest)

    def _on_snapshot_delivered(self, peer: int, ok: bool) -> None:
        self.call_between_turns(partial(self.node.report_snapshot, peer, ok))

    # --- callbacks of the applier

    def apply_conf_change(self, kind: int, data: bytes) -> Conf:
        return self.node.apply_conf_change(kind, data)

    def on_members_changed(self, members: Members) -> None:
        self._state.members = members
        self._transport.set_members(members)
        self._wake.set()  # the node may have messages for new members
        self._state.notify_changed()
        self.check_removed()

    def check_removed(self) -> None:
        """Fails all read barriers if this server is no longer a member: it gets no more commits."""
        if reason := self._state.removal_reason():
            self._read_rounds.stop(NoQuorum(f"{cause_of_refusal(reason)}: ask another server"))
            self._state.notify_changed()

    def on_applied(
        self, index: int, term: int, results: list[object], events: list[object]
    ) -> None:
        """Gives the results to the callers, then the events to the listeners, and then answers the
        read barriers that waited for this entry."""
        self._state.applied_index = index
        self.node.advance_apply(index)
        self._proposals.on_applied(index, term, results)
        for listener in self.listeners:
            listener(index, events)
        self._read_rounds.on_applied(index)

    def on_checkpoint(self, index: int) -> None:
        """Schedules the deletion of old entries, except those that `LogRetention` keeps for members
        that are behind."""
        compact_to = self._retention.compact_to(
            self.node.status(), index, self._state.applied_index, self.snapshots.oldest_index
        )
        if compact_to:
            self._compact_to = compact_to
        self._snapshot_receiver.delete_unused(index)
        self._needs_witness = True
        self._wake.set()
