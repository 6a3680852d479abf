"""The lease of an attempt: how long an unreachable worker keeps it.

Leader and worker each measure the lease on their own clock, and the worker gives up first. The
worker's machine counts from the moment at which it *sent* the newest keep-alive that a server has
confirmed; it sends TERM to the attempt at TERM_PERCENT of its lease and KILL at KILL_PERCENT. The
leader counts from the moment at which it last confirmed a keep-alive, which is later, and starts
another attempt only when the whole lease is over. No clock is compared with another; only their
rates must not differ by more than a fifth.

The default lease grows with the age of an attempt, so that an outage does not throw away hours of
work. Only the leader computes that. It commits the longer lease first and sends it to the worker
afterwards, so the worker's lease is never longer than the one that any leader counts with.
"""

from __future__ import annotations

from typing import NamedTuple

#: Value for `keep`: an unreachable worker keeps the attempt until it is connected again or a user
#: declares the attempt lost.
KEEP = -1
#: First lease of a task that declares none, and the limit to which it grows.
DEFAULT_LEASE_MS, MAX_GROWN_LEASE_MS = 30_000, 30 * 60_000
#: A lease must not be shorter than the time after which a worker counts as unreachable.
MIN_LEASE_MS = 10_000
#: When TERM and KILL are sent, in percent of the lease.
TERM_PERCENT, KILL_PERCENT = 60, 80


class Fence(NamedTuple):
    """When the attempt gets TERM and KILL, in ms after the newest confirmed keep-alive was sent."""

    term: int
    kill: int


def lease_of(declared: int | None) -> int:
    """Returns the lease of a task in ms, or KEEP; `declared` is `Task.lease`."""
    return DEFAULT_LEASE_MS if declared is None else declared


def grown_lease(lease: int, age: int) -> int:
    """Returns the default lease for an attempt of this age, which has `lease` now; all in ms. It is
    a quarter of the age, in steps of at least a tenth, because each step is a write to the log."""
    wanted = min(age // 4_000 * 1_000, MAX_GROWN_LEASE_MS)
    return wanted if wanted >= min(lease + lease // 10, MAX_GROWN_LEASE_MS) else lease


def fence_of(lease: int) -> Fence:
    """Returns the times for a lease in ms, which must not be KEEP."""
    return Fence(lease * TERM_PERCENT // 100, lease * KILL_PERCENT // 100)
