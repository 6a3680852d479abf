"""Contains the Raft state of one server that the parts of its `RaftReplica` share."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque

from grampus.consensus.interfaces import Stopped, error_text
from grampus.consensus.members import Members
from grampus.consensus.slow_disk import SlowDiskDetector
from grampus.domain.cluster.pace import MAX_BUSY_S
from grampus.storage.wal.record import HardState

#: Roles, as raft-rs numbers them. The fourth is that of a server during its pre-vote.
ROLE_FOLLOWER, ROLE_CANDIDATE, ROLE_LEADER = 0, 1, 2
_MAX_ELECTIONS = 100
#: A call of the ledger counts as hanging once it has used no processor time for so many seconds.
LEDGER_HANGING_S = 10.0
#: Seconds of silence between which a leader is in doubt: the shortest and the longest time until an
#: election begins.
MIN_DOUBT_S, MAX_DOUBT_S = 0.5, MAX_BUSY_S + 1.0


class ReplicaState:
    """Term, role, leader, members and progress of this server. Used on the event loop only.

    `ReadyLoop` changes it; `ProposalForwarder` and `RaftReplica` read it."""

    def __init__(
        self,
        id: int,
        members: Members,
        initial_members: Members,
        hard_state: HardState,
        applied_index: int,
        removed: asyncio.Future[str],
    ) -> None:
        """`removed` is `PeerTransport.removed`."""
        self._loop = asyncio.get_running_loop()
        self.id = id
        #: As of `applied_index`.
        self.members = members
        #: The members that were given to this server when it joined, before it had a ledger.
        self.initial_members = initial_members
        #: Term, vote and commit index; may be newer than the durable ones.
        self.hard_state = hard_state
        self.applied_index = applied_index
        #: Role of this server and id of the leader, as raft-rs reports them; 0: no leader.
        self.role = 0
        self.raft_leader = 0
        self.leader_changes = 0
        #: The last term whose leader was known, and the loop times at which later terms got theirs.
        self.led_term = 0
        self.elections = deque[float](maxlen=_MAX_ELECTIONS)
        #: Loop time of the last change of the leader, or of its loss.
        self.leader_since = self._loop.time()
        #: Loop time of the last contact with a leader.
        self.leader_heard_at = self._loop.time()
        self._was_leader = False
        #: Durations of syncs of the log, and of calls of the ledger.
        self.log_disk = SlowDiskDetector()
        self.ledger_disk = SlowDiskDetector()
        #: True while a sync of the log hangs, and until the messages that arrived meanwhile are
        #: handled. This server does not know of elections then.
        self.log_hangs = False
        #: True while no process listens at the address of the leader, until another one is elected
        #: or the leader is heard again.
        self.leader_gone = False
        #: Why the replica has ended; None while it runs.
        self.failure: BaseException | None = None
        #: Set, and replaced by a new event, when leader, role, members or `failure` change.
        self.changed = asyncio.Event()
        self._removed = removed

    @property
    def known_members(self) -> Members:
        """The members. Before this server has a ledger, those that it was given when it joined."""
        return self.members if self.members.servers else self.initial_members

    @property
    def is_leader(self) -> bool:
        return self.role == ROLE_LEADER and not self.log_hangs and self.failure is None

    @property
    def leader_id(self) -> int:
        """Id of the leader; 0 when none is known or its process has ended, and while the log's disk
        hangs."""
        return 0 if self.log_hangs or self.leader_gone else self.raft_leader

    @property
    def leader_silence_s(self) -> float:
        """Seconds since the present leader's last message."""
        return self._loop.time() - max(self.leader_heard_at, self.leader_since)

    @property
    def doubts_leader(self) -> bool:
        """Whether the leader is so silent that it will soon either be back or be replaced."""
        is_following = self.leader_id not in (0, self.id)
        return is_following and MIN_DOUBT_S <= self.leader_silence_s < MAX_DOUBT_S

    async def wait_out_doubt(self) -> None:
        """Waits while `doubts_leader` is true."""
        if not self.doubts_leader:
            return
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(MAX_DOUBT_S - self.leader_silence_s):
                while self.doubts_leader and self.failure is None:
                    await self.changed.wait()

    def on_leader_heard(self) -> None:
        is_back = self.leader_gone or self.doubts_leader
        self.leader_gone = False
        if not self.log_hangs:
            self.leader_heard_at = self._loop.time()
        if is_back:
            self.notify_changed()

    @property
    def disk_report_ms(self) -> int:
        """State of this server's disk for its peers: see `SlowDiskDetector.report_ms`."""
        now = self._loop.time()
        ledger_s = self.ledger_disk.hanging_s(now)
        ledger_ms = int(1000 * ledger_s) if ledger_s >= LEDGER_HANGING_S else 0
        return max(self.log_disk.report_ms(now), ledger_ms)

    def removal_reason(self) -> str:
        """Returns why this server is no longer a member, as far as it knows; "" while it is one."""
        by_peer = self._removed.done() and not self._removed.cancelled()
        return self._removed.result() if by_peer else self.members.removal_reason(self.id)

    def notify_changed(self) -> None:
        """Wakes everything that waits for `changed`."""
        if self._was_leader:
            self.leader_heard_at = self._loop.time()
        self._was_leader = self.role == ROLE_LEADER
        changed, self.changed = self.changed, asyncio.Event()
        changed.set()

    def check_running(self) -> None:
        """Raises Stopped once the replica has ended."""
        if self.failure is not None:
            raise Stopped(f"this server has stopped: {error_text(self.failure)}") from self.failure
