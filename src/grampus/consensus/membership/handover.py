"""Decides whether a leader hands over because workers cannot reach it.

Raft only replaces a leader that other servers cannot reach. A worker that fails to connect to the
leader says so when it asks a follower, and the follower passes that on. The leader hands over to
that follower if all of this holds:

- The workers have complained for some seconds without getting through once. A flapping worker
  never gets that far.
- The follower hears more of them than there are workers that reach the leader. So the cluster
  gains workers, and no minority moves the lead back.
- No worker has just got through. Otherwise the leader is reachable, and only busy. Many workers
  take longer to reconnect, so this rule holds for longer the more of them complain.
- The follower has not itself handed over while workers kept complaining. If every leader is
  equally unreachable, the lead therefore goes round once and then stays.
- The follower isn't starved of processor time, or the complaints have lasted long. On a starved
  machine, connections time out at random, and another leader would do no better.

This module does no I/O. Times are in ms since boot.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from msgspec import Struct

from grampus.domain.cluster.pace import SMALL_CLUSTER
from grampus.domain.scalars.duration import format_duration

#: Time between the first and the last complaint from which a worker counts as cut off: more than
#: one failed connection. A worker that would move the lead alone needs the longer time.
PERSISTENCE_MS, LONE_PERSISTENCE_MS = 2_500, 4_000
#: How long complaints must last before a starved server offers to lead. Behind a real firewall, the
#: handover must still come before workers end their attempts.
STARVED_PERSISTENCE_MS = 8_000
#: A complaint is forgotten after this time. A server that has handed over offers to lead again
#: when no worker has complained for this time, or else after `COOL_DOWN_MS`.
QUIET_MS, COOL_DOWN_MS = 15_000, 10 * 60_000
#: For this time after a registration, a complaint of that worker may be from before it.
LATE_MS = 1_000
#: For this time after a registration the leader counts as reachable, unless the worker had
#: registered within `QUIET_MS` before.
PROGRESS_MS = 2_000
#: Addition to that time for each complaining worker beyond a small cluster, up to `QUIET_MS`.
PROGRESS_PER_WORKER_MS = 50
#: Time that a follower has to take the lead, before another one is chosen.
TRANSFER_MS = 8_000
#: How long the status mentions a handover.
MENTIONED_MS = 60 * 60_000
#: Number of workers that a sentence names.
NAMED_WORKERS = 3


class _Complaint(Struct):
    first: int
    last: int
    #: When each follower has last heard the worker, by Raft id.
    heard: dict[int, int]


class CutOffWorkers:
    """What a leader knows, during one term, about workers that cannot reach it."""

    def __init__(self) -> None:
        self._complaints: dict[str, _Complaint] = {}
        #: Recent registrations by worker, the oldest first.
        self._registered: dict[str, int] = {}
        self._waits_until = 0
        #: As in the last report of a follower.
        self.is_overloaded = False
        #: When a worker last got through that had not registered lately.
        self._progress_at: int | None = None

    def on_registered(self, worker: str, now: int) -> None:
        registered = self._registered
        while registered and now - registered[oldest := next(iter(registered))] > QUIET_MS:
            del registered[oldest]
        if registered.pop(worker, None) is None:
            self._progress_at = now
        registered[worker] = now
        self._complaints.pop(worker, None)

    def on_complaints(self, follower: int, workers: Iterable[str], now: int) -> None:
        self._forget(now)
        for worker in workers:
            if now - self._registered.get(worker, now - LATE_MS) >= LATE_MS:
                complaint = self._complaints.setdefault(worker, _Complaint(now, now, {}))
                complaint.last = complaint.heard[follower] = now

    def _forget(self, now: int) -> None:
        self._complaints = {
            worker: each for worker, each in self._complaints.items() if now - each.last <= QUIET_MS
        }

    def cut_off(self, now: int, follower: int = 0) -> list[str]:
        """Returns the sorted names of the workers that are cut off; with `follower`, only those
        that it hears."""
        return sorted(
            worker
            for worker, each in self._complaints.items()
            if each.last - each.first >= PERSISTENCE_MS
            and (heard := each.heard.get(follower) if follower else each.last) is not None
            and now - heard <= QUIET_MS
        )

    def hands_over(self, follower: int, connected: Collection[str], now: int) -> list[str]:
        """Returns the workers for whose sake `follower` shall lead; none if it shall not.
        `connected` are the workers with a connection to the leader, which may be dead already."""
        if now < self._waits_until or self._makes_progress(now):
            return []
        workers = self.cut_off(now, follower)
        if len(workers) <= sum(worker not in self._complaints for worker in connected):
            return []
        first = self._complaints[workers[0]]
        if len(workers) == 1 and first.last - first.first < LONE_PERSISTENCE_MS:
            return []
        self._waits_until = now + TRANSFER_MS
        return workers

    def _makes_progress(self, now: int) -> bool:
        more = max(0, len(self._complaints) - SMALL_CLUSTER) * PROGRESS_PER_WORKER_MS
        within = min(PROGRESS_MS + more, QUIET_MS)
        return self._progress_at is not None and now - self._progress_at < within


class CoolDown:
    """Decides whether a server offers to lead in place of an unreachable leader."""

    def __init__(self) -> None:
        self._handed_over: int | None = None
        self._first_complaint = self._last_complaint = 0

    def on_handed_over(self, now: int) -> None:
        self._handed_over = self._last_complaint = now

    def on_complaint(self, now: int) -> None:
        if now - self._last_complaint > QUIET_MS:
            self._handed_over, self._first_complaint = None, now
        self._last_complaint = now

    def offers(self, now: int, is_starved: bool = False) -> bool:
        if is_starved and now - self._first_complaint < STARVED_PERSISTENCE_MS:
            return False
        return self._handed_over is None or now - self._handed_over >= COOL_DOWN_MS


def name_workers(workers: Sequence[str]) -> str:
    """Returns `worker a`, `workers a, b`, or `workers a, b, c and 7 more`."""
    more = len(workers) - NAMED_WORKERS
    names = ", ".join(workers[:NAMED_WORKERS]) + (f" and {more:,} more" if more > 0 else "")
    return f"worker {names}" if len(workers) == 1 else f"workers {names}"


def what_to_check(is_overloaded: bool) -> str:
    """`is_overloaded`: the port of a server that workers can't reach accepts their connections."""
    if is_overloaded:
        return "Its port accepts connections, so it is probably overloaded: check its CPU load"
    return "Check the firewall and the routes between these machines"


def advice_on_cut_off(
    workers: Sequence[str], leader: str, address: str, follower: str, is_overloaded: bool
) -> str:
    """Returns the sentence for users about workers that reach `follower`, but not the leader."""
    return (
        f"The leader {leader} at {address} cannot be reached by {name_workers(workers)}, but"
        f" {follower} can. {what_to_check(is_overloaded)}. To move the lead: grampus cluster"
        f" transfer {follower}"
    )


def advice_on_handover(
    workers: Sequence[str], server: str, address: str, age: int, is_overloaded: bool
) -> str:
    """Returns the sentence for users about a server that has handed over `age` ms ago."""
    return (
        f"{server} handed over the lead {format_duration(max(round(age, -3), 1000))} ago, because"
        f" {name_workers(workers)} could not reach it at {address}."
        f" {what_to_check(is_overloaded)}."
    )
