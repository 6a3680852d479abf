"""Decides how often workers talk to the leader and how long they wait for it, by their number.

One thread of the leader answers all workers and runs Raft. So in a large cluster each worker sends
less, does not reconnect in the same moment as all others, and waits longer for an answer. In a
cluster of up to SMALL_CLUSTER workers, only slow responses change anything.

None of this affects the safety of leases, which count from confirmed keep-alives whenever they are
sent. But a worker has to be confirmed again before 60 % of a lease are over. So a worker's interval
and each of its additional waits are at most a tenth of its shortest lease.
"""

from __future__ import annotations

from grampus.domain.cluster.lease import DEFAULT_LEASE_MS

SMALL_CLUSTER = 20
#: With more workers than this, regular messages become rarer in proportion.
FULL_RATE_WORKERS = 100
#: Time between two keep-alives of a worker, in seconds: least and most.
PING_INTERVAL_S, MAX_PING_INTERVAL_S = 1.0, 3.0
#: Time for a server's response, in seconds: least and most. With the longest interval, it stays
#: below the time after which the leader closes a silent connection.
RESPONSE_TIMEOUT_S, MAX_RESPONSE_TIMEOUT_S = 1.5, 4.5
#: Time that a new leader is given for each worker, and for all, in seconds. The limit is well below
#: the time after which a worker counts as unreachable.
SPREAD_PER_WORKER_S, MAX_SPREAD_S = 0.004, 4.0
#: Time for each worker, in seconds, over which standby connections are opened, and its minimum.
STANDBY_SPREAD_PER_WORKER_S, MIN_STANDBY_SPREAD_S = 0.03, 5.0
#: Time between the starts of two read barriers, for each client that needs them, and its
#: limit, in seconds.
BARRIER_GAP_PER_CLIENT_S, MAX_BARRIER_GAP_S = 0.0005, 0.25
#: How long a server waits for a silent peer whose machine still responds, in seconds. With a ping
#: interval and an election, it has to fit into the 6 s after which the shortest lease fences.
MAX_BUSY_S = 3.0
#: Part of the spread after a change of the leader that belongs to workers with attempts.
URGENT_PART = 0.25
#: Limit of the factor by which failures lengthen the spread and the timeout.
MAX_STRAIN = 32.0
#: What a confirmed keep-alive leaves of that factor, and at least of the number of workers.
DECAY = 0.9
#: A worker waits this many times as long as the slowest recent response took. Connecting again
#: would cost a starved server far more than answering.
SLOW_RESPONSE_FACTOR = 8
#: What each further response leaves of the slowest one.
SLOW_RESPONSE_DECAY = 0.95


def slowdown(workers: int) -> float:
    """Returns the factor by which the intervals of regular messages are longer."""
    return max(1.0, workers / FULL_RATE_WORKERS)


def barrier_gap_s(clients: int) -> float:
    """Returns the least time between two read barriers for keep-alives. A barrier is a round trip
    to the other servers, and serves all keep-alives that have arrived before it."""
    return min(max(0, clients - SMALL_CLUSTER) * BARRIER_GAP_PER_CLIENT_S, MAX_BARRIER_GAP_S)


class WorkerPace:
    """The intervals and timeouts of one worker, in seconds. `lease` is always the shortest lease of
    its attempts in ms, or None."""

    def __init__(self) -> None:
        #: The number of workers in the cluster; 0 if it is unknown.
        self.workers = 0
        self._strain = 1.0
        self._slowest_s = 0.0

    @property
    def is_large(self) -> bool:
        return self.workers > SMALL_CLUSTER

    def on_confirmed(self, workers: int) -> None:
        """Handles a keep-alive or registration with the number of workers that the leader has. A
        new leader has only some of them at first, so the number falls slowly."""
        self.workers = max(workers, int(self.workers * DECAY))
        self._strain = max(1.0, self._strain * DECAY)

    def on_response(self, took_s: float) -> None:
        """Handles the round trip of a keep-alive."""
        self._slowest_s = max(took_s, self._slowest_s * SLOW_RESPONSE_DECAY)

    def on_connected(self, took_s: float) -> None:
        """Handles a handshake. A quick one shows that trying another server is cheap."""
        self._slowest_s = min(took_s, self._slowest_s)

    def on_failed(self) -> None:
        """Handles a keep-alive without a response, or a failed round through all servers. The
        servers may be overloaded, so the worker backs off."""
        self._strain = min(2 * self._strain, MAX_STRAIN)

    def ping_interval(self, lease: int | None) -> float:
        wanted = min(PING_INTERVAL_S * slowdown(self.workers), MAX_PING_INTERVAL_S)
        return max(PING_INTERVAL_S, _within(wanted, lease))

    def spread(self, lease: int | None) -> float:
        """Returns the time over which the workers spread their new connections: each of them waits
        for a random part of it."""
        wanted = max(0, self.workers - SMALL_CLUSTER) * SPREAD_PER_WORKER_S * self._strain
        return _within(min(wanted, MAX_SPREAD_S), lease)

    def return_window(self, lease: int | None) -> tuple[float, float]:
        """Returns the shortest and the longest wait before a worker registers at a new leader.
        Workers with attempts go first, because their leases run."""
        spread = self.spread(lease)
        return (URGENT_PART * spread, spread) if lease is None else (0, URGENT_PART * spread)

    def standby_spread(self) -> float:
        """Returns the time over which the workers spread their standby connections."""
        return max(self.workers * STANDBY_SPREAD_PER_WORKER_S, MIN_STANDBY_SPREAD_S)

    def response_timeout(self, lease: int | None) -> float:
        """Returns how long a server may take to answer a keep-alive, or to begin a handshake."""
        more = 0.0
        if lease is None or lease >= DEFAULT_LEASE_MS:  # A short lease has no time to spare.
            more = max(more, SLOW_RESPONSE_FACTOR * self._slowest_s - RESPONSE_TIMEOUT_S)
        if self.is_large:
            more = max(more, self.spread(lease), RESPONSE_TIMEOUT_S * (self._strain - 1))
        return min(RESPONSE_TIMEOUT_S + _within(more, lease), MAX_RESPONSE_TIMEOUT_S)


def _within(seconds: float, lease: int | None) -> float:
    return seconds if lease is None else min(seconds, lease / 10_000)
