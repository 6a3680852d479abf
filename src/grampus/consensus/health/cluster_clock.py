"""Provides the time on which most servers agree."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection

from grampus.clock import Clock
from grampus.domain.health.clocks import Reading, Verdict, describe_gap, describe_offset, judge
from grampus.protocol import Vitals

log = logging.getLogger("grampus.cluster")

#: How long a server counts as alive after a reading of its clock, in ms.
FRESH_MS = 10_000
#: Changes of a clock up to this size are ignored, in ms.
JITTER_MS = 100
#: How long a verdict is reused while nothing changes, in ms.
VERDICT_MS = 1_000
#: How many readings are passed on. They have to fit into the small frame of a `Welcome`.
MAX_SHARED = 12


class ClusterClock:
    """Implements `Clock`. It is the machine's clock, unless the other servers outvote that.

    Then it follows theirs, because a follower also puts times into commands: a run that seems to
    have begun an hour ago would time out at once. `now` may be called from any thread, so the
    dictionary of readings is replaced rather than changed."""

    def __init__(self, id: int, machine: Clock) -> None:
        self._id = id
        self.machine = machine
        #: Set by the owner. Returns `Vitals.vouches`.
        self.vouches: Callable[[], bool] = lambda: False
        #: Set by the owner. Returns the ID of the leader, or 0.
        self.leader: Callable[[], int] = lambda: 0
        #: The servers that vouched for their clocks at the last reading.
        self._vouching: set[int] = set()
        self._peers: Collection[int] = ()
        self._readings: dict[int, Reading] = {}
        self._verdict = Verdict()
        #: The machine's clock at the last verdict.
        self._own = self._read_own()
        #: The majority's wall time minus the time since boot, while this server is outvoted.
        self._corrected: int | None = None

    def now(self) -> int:
        wall, uptime = self.machine.now(), self.machine.ticks()
        if abs(wall - uptime - self._own.low) > JITTER_MS:
            self._judge()
        corrected = self._corrected
        return wall if corrected is None else uptime + corrected

    def leader_now(self) -> int:
        """Returns the earliest time that the leader's clock can show. It decides whether a write is
        late, and may be seconds away from this one without being outvoted."""
        leader = self.leader()
        reading, uptime = self._readings.get(leader), self.ticks()
        if reading is None or leader in self._verdict.outvoted or uptime - reading.at >= FRESH_MS:
            return self.now()
        return uptime + reading.aged(uptime).low

    def ticks(self) -> int:
        return self.machine.ticks()

    def synchronised(self) -> bool:
        """The kernel knows nothing about the time of the other servers."""
        return not self.is_outvoted and self.machine.synchronised()

    @property
    def verdict(self) -> Verdict:
        own = self._read_own()
        if own.at - self._own.at >= VERDICT_MS or abs(own.low - self._own.low) > JITTER_MS:
            self._judge()
        return self._verdict

    @property
    def is_outvoted(self) -> bool:
        return self._id in self.verdict.outvoted

    @property
    def is_confirmed(self) -> bool:
        """True if another server vouches for the majority's time. Agreement alone proves little,
        because all clocks may have jumped together."""
        verdict = self.verdict
        majority = self._readings.keys() - verdict.outvoted
        return verdict.agreed is not None and bool(majority & self._vouching)

    @property
    def objection(self) -> str:
        """Why this server shouldn't act on the time, or ""."""
        if self.is_outvoted:
            offset = describe_offset(self.offsets()[self._id])
            return f"the clock of this server is {offset} the others"
        if dispute := self._verdict.dispute:
            return f"the clocks of the servers are {describe_gap(dispute)} apart"
        return ""

    def offsets(self) -> dict[int, int]:
        """Returns how far each live server's clock is ahead of the majority's, in ms. Without a
        majority, they are compared with this server's."""
        reference = self.verdict.agreed or self._own
        return {id: each.ahead_of(reference) for id, each in self._fresh(self._own).items()}

    def set_peers(self, peers: Collection[int]) -> None:
        self._peers = peers
        self._readings = {id: each for id, each in self._readings.items() if id in peers}
        self._judge()

    def share(self) -> tuple[int, dict[int, tuple[int, int, int]]]:
        """Returns `Vitals.now` and `Vitals.clocks`."""
        own, clocks = self._read_own(), {}
        for id, reading in list(self._readings.items())[:MAX_SHARED]:
            aged = reading.aged(own.at)
            clocks[id] = aged.low - own.high, aged.high - own.low, own.at - reading.at
        return own.low + own.at, clocks

    def on_vitals(self, peer: int, vitals: Vitals, asked: int) -> None:
        """Handles the response to a request that was sent at `asked`, in ms since boot."""
        readings = dict(self._readings)
        new = Reading.of(vitals.now, asked, self.ticks())
        readings[peer] = readings.get(peer, new).refined_by(new)
        self._vouching.discard(peer)
        if vitals.vouches:
            self._vouching.add(peer)
        # A server that has restarted learns from its peers what a dead server's clock showed.
        for id, (low, high, age) in vitals.clocks.items():
            relayed, known = Reading(new.low + low, new.high + high, asked - age), readings.get(id)
            if known is None or known.yields_to(relayed):
                readings[id] = relayed
                self._vouching.discard(id)
        self._readings = {id: each for id, each in readings.items() if id in self._peers}
        self._judge()

    def _read_own(self) -> Reading:
        before = self.machine.ticks()
        return Reading.of(self.machine.now(), before, self.machine.ticks())

    def _fresh(self, own: Reading) -> dict[int, Reading]:
        clocks = self._readings | {self._id: own}
        return {id: each for id, each in clocks.items() if own.at - each.at < FRESH_MS}

    def _judge(self) -> None:
        own = self._read_own()
        clocks = {id: each.aged(own.at) for id, each in self._readings.items()} | {self._id: own}
        verdict = self._verdict = judge(clocks, self._fresh(own), self._verdict)
        agreed, before = verdict.agreed, self._corrected
        if agreed is None or self._id not in verdict.outvoted:
            self._corrected = None
            if before is not None:
                log.warning("this server uses the clock of its machine again")
        elif before is None:
            self._corrected = agreed.middle
            log.error(
                "the clock of this machine is %s the other servers. Until you correct it,"
                " this server uses their time and doesn't lead",
                describe_offset(own.ahead_of(agreed)),
            )
        elif not agreed.low - JITTER_MS <= before <= agreed.high + JITTER_MS:
            self._corrected = agreed.middle
        self._own = own  # This comes last, or another thread could miss a jump meanwhile.
