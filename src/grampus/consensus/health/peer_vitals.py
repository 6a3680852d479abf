"""Keeps what the other servers have said about themselves, and says the same about this one."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Collection
from typing import Protocol

from grampus.clock import Clock
from grampus.consensus.health.cluster_clock import FRESH_MS, ClusterClock
from grampus.consensus.health.member_health import MemberHealth
from grampus.consensus.members import NotMember
from grampus.consensus.raft.snapshots import SnapshotInstalled
from grampus.domain.health.condition import Condition
from grampus.domain.health.disks import DiskSpace
from grampus.domain.health.files import FileReport
from grampus.domain.health.upkeep import UpkeepReport
from grampus.errors import Diverged
from grampus.protocol import Stopping, Vitals
from grampus.protocol.vitals import DAMAGED, FAILED, MAX_REASON, PLANNED
from grampus.storage.sqlite.errors import Damaged, without_advice

log = logging.getLogger("grampus.peers")

#: Seconds between two requests for a peer's vitals.
INTERVAL_S = 2.0
#: A peer lags if it hasn't applied what was committed this many requests ago. A number of entries
#: wouldn't do, because a healthy follower of a busy leader lacks many.
LAG_REQUESTS = 8
#: How many health conditions a lagging server receives.
MAX_CONDITIONS = 100


class LogState(Protocol):
    @property
    def commit_index(self) -> int: ...
    @property
    def applied_index(self) -> int: ...
    @property
    def sync_ms(self) -> float | None: ...


class PeerVitals:
    """Used on the event loop. Times are in ms since boot."""

    def __init__(self, id: int, machine: Clock) -> None:
        self._id = id
        self.clock = ClusterClock(id, machine)
        #: Both are set by the owner. `space` returns `Vitals.space`.
        self.replica: LogState | None = None
        self.space: Callable[[], DiskSpace | None] = lambda: None
        #: Set by the owner. It starts the job in `GetVitals.start`, and returns `Vitals.upkeep`.
        self.upkeep: Callable[[str], UpkeepReport | None] = lambda start: None
        #: Set by the owner. It returns the health conditions while this server leads.
        self.conditions: Callable[[], list[Condition] | None] = lambda: None
        #: Set by the owner. It returns `Vitals.files`.
        self.files: Callable[[], FileReport | None] = lambda: None
        #: See `Vitals.ledger`.
        self.ledger = ""
        self._newest: dict[int, tuple[int, Vitals]] = {}
        #: This server's commit index at each of a peer's last responses.
        self._commits: dict[int, deque[int]] = {}
        self._stops: dict[int, tuple[int, Stopping]] = {}

    def own(self, start: str | None = None) -> Vitals:
        """Without `start` it leaves out what wouldn't fit into a `Welcome`."""
        upkeep = None if start is None else self.upkeep(start)
        now, clocks = self.clock.share()
        replica = self.replica
        applied, sync_ms = (replica.applied_index, replica.sync_ms) if replica else (0, None)
        is_outvoted, vouches = self.clock.is_outvoted, self.clock.vouches()
        conditions = None if start is None else self._conditions_for_lagging()
        return Vitals(
            now, clocks, is_outvoted, applied, self.space(), sync_ms, vouches, upkeep, self.ledger,
            conditions, self.files(),
        )  # fmt: skip

    def _conditions_for_lagging(self) -> tuple[Condition, ...] | None:
        if not any(map(self._lags, self._commits)) or (listed := self.conditions()) is None:
            return None
        return tuple(listed[:MAX_CONDITIONS])

    def newer_conditions(self, leader: int) -> tuple[Condition, ...] | None:
        """Returns the leader's health conditions if this server's ledger has older ones."""
        vitals = self._fresh(leader)
        if vitals is None or self.replica is None or vitals.applied <= self.replica.applied_index:
            return None
        return vitals.conditions

    def _lags(self, peer: int) -> bool:
        vitals = self._fresh(peer)
        return vitals is not None and vitals.applied < self._commits[peer][0]

    def set_peers(self, peers: Collection[int]) -> None:
        self.clock.set_peers(peers)
        for id in {*self._newest, *self._stops}.difference(peers):
            self.forget(id)

    def forget(self, peer: int) -> None:
        """Forgets what an earlier process of that server has said, except for its clock."""
        self._newest.pop(peer, None)
        self._commits.pop(peer, None)
        self._stops.pop(peer, None)

    def on_vitals(self, peer: int, vitals: Vitals, asked: int) -> None:
        self.clock.on_vitals(peer, vitals, asked)
        self._newest[peer] = self.clock.ticks(), vitals
        commits = self._commits.setdefault(peer, deque([0], maxlen=LAG_REQUESTS + 1))
        commits.append(self.replica.commit_index if self.replica else 0)

    def on_stopping(self, peer: int, name: str, notice: Stopping) -> None:
        self._stops[peer] = self.clock.ticks(), notice
        if notice.kind != PLANNED:
            log.warning("server %s stops: %s", name, notice.reason)

    def on_hello(self, peer: int) -> None:
        """A server that has started again may now fail for another reason."""
        self._stops.pop(peer, None)

    def has_wrong_clock(self, id: int) -> bool:
        """A peer's own verdict counts too, because it would hand the lead straight back."""
        vitals = self._fresh(id)
        return id in self.clock.verdict.outvoted or (vitals is not None and vitals.is_outvoted)

    def ledger_of(self, id: int) -> str:
        """Returns `Vitals.ledger` of a peer; "" if it is silent."""
        vitals = self._fresh(id)
        return "" if vitals is None else vitals.ledger

    def health_of(self, id: int) -> MemberHealth:
        vitals = self.own() if id == self._id else self._fresh(id)
        now = self.clock.ticks()
        stopped_at, notice = self._stops.get(id, (now, None))
        if vitals is None:
            return MemberHealth(stop=notice, stopped_ms=now - stopped_at)
        return MemberHealth(
            space=vitals.space,
            sync_ms=vitals.sync_ms,
            clock_offset=self.clock.offsets().get(id),
            is_outvoted=id in self.clock.verdict.outvoted,
            is_repairing=vitals.ledger == DAMAGED,
            lags=self._lags(id),
            stop=notice,
            stopped_ms=now - stopped_at,
            files=vitals.files,
        )

    def is_heard(self, id: int) -> bool:
        return self._fresh(id) is not None

    def upkeep_of(self, id: int) -> UpkeepReport | None:
        vitals = self.own("") if id == self._id else self._fresh(id)
        return None if vitals is None else vitals.upkeep

    def _fresh(self, peer: int) -> Vitals | None:
        at, vitals = self._newest.get(peer, (0, None))
        return vitals if self.clock.ticks() - at < FRESH_MS else None


def stop_notice(failure: BaseException | None) -> Stopping | None:
    """Returns what a server tells its peers when it stops after `failure`, or after a signal."""
    if failure is None:
        return Stopping(PLANNED)
    if isinstance(failure, SnapshotInstalled | NotMember):
        return None  # It only opens its ledger again, or it doesn't speak for a member.
    reason = without_advice(failure) or type(failure).__name__
    if len(reason) > MAX_REASON:  # The cause often follows a long path.
        reason = f"{reason[: MAX_REASON // 2 - 1]}…{reason[-MAX_REASON // 2 :]}"
    return Stopping(DAMAGED if isinstance(failure, Damaged | Diverged) else FAILED, reason)
