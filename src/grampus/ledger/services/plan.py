"""Decides which replicas of a service start, and which ones end. It depends on its arguments only.

A replica is *current* if it has the newest version and the service was not restarted since its
start. Otherwise it is *old*. It *may stay* if its worker is reachable and not draining. The rules:

1. At most `wanted` + `surge` replicas run on reachable workers, including those that are being
   ended.
2. Current replicas start until there are as many as wanted.
3. Old replicas, surplus replicas and those that may not stay end as soon as enough others answer.
   Replicas that do not answer end first.
4. While a new version crashes and does not answer, the update stops. Then all replicas of the
   previous version are kept, and lost ones are replaced. One replica of the new version keeps
   trying.
5. If no surge is allowed, an old replica ends before its replacement starts.
6. During an update in steps, the live version is planned as if there were no other one. Replicas of
   the next version use the remaining room, and end when the live version needs it.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

#: Number of successive crashes after which a version is rejected if its update has steps. Some
#: programs need a second try, because a program that they use starts at the same time.
MAX_CRASHES = 3


class Target(NamedTuple):
    """The requested state of a service."""

    #: Requested number of replicas now; 0 while the service is stopped.
    wanted: int
    version: int
    #: The newest version of which enough replicas answered, or 0.
    live: int
    surge: int
    #: True if two replicas must never run at the same time, not even on an unreachable worker.
    exclusive: bool
    #: See `is_failing`.
    failing: bool = False
    #: During an update in steps, how many replicas of `version` run beside those of `live`.
    #: Otherwise, and in the last step, it is 0.
    next: int = 0


class Replica(NamedTuple):
    """One run of the service that is not finished."""

    #: Id of the run; "" for a replica that this plan starts.
    run: str
    version: int
    outdated: bool = False
    stopping: bool = False
    #: True if a worker runs the replica. Otherwise it can end immediately.
    placed: bool = False
    ready: bool = False
    #: True if its worker is unreachable, or draining.
    unreachable: bool = False
    draining: bool = False
    #: Number of its successive crashes.
    crashes: int = 0

    @property
    def answers(self) -> bool:
        return self.ready and not self.unreachable


class Plan(NamedTuple):
    """The replicas to end and to start. Ends come first."""

    #: Runs to end, each with the reason.
    ends: tuple[tuple[str, str], ...]
    #: Versions of the replicas to start.
    starts: tuple[int, ...]


def make_plan(target: Target, replicas: Sequence[Replica]) -> Plan:
    """Returns the steps that are possible now towards the target. `replicas` are in the order of
    their creation."""
    # With a replica that answers, the version does not fail: a replica of the live version would be
    # started and ended again without end.
    target = target._replace(failing=target.failing and is_failing(target, replicas))
    planner = _StepPlanner(target, replicas) if target.next else _Planner(target, replicas)
    planner.run()
    return Plan(tuple(planner.ends), tuple(planner.starts))


def for_preflight(target: Target, replicas: Sequence[Replica]) -> Target:
    """Returns the target while the newest version is being tried: one replica of it runs beside the
    live ones. If the service was asleep, that one starts first, in case only one has room."""
    is_awake = any(each.version != target.version or each.ready for each in replicas)
    if is_awake or target.next or is_failing(target, replicas):
        return target._replace(next=max(target.next, 1))
    return target._replace(wanted=min(target.wanted, 1))


def find_crashing(
    target: Target, replicas: Sequence[Replica], long_starts: Collection[str] = ()
) -> Replica | None:
    """Returns a replica of the newest version that has crashed so often that the version should be
    rejected, or None. If live replicas crash as often, the new version is not the cause.
    `long_starts` contains the runs of replicas that have just failed after a long time without an
    answer: for them, one crash is enough."""
    live = max((r.crashes for r in replicas if r.version == target.live), default=0)
    for replica in replicas:
        is_next = replica.version == target.version and not replica.stopping
        crashes = max(replica.crashes, MAX_CRASHES if replica.run in long_starts else 0)
        if is_next and crashes >= MAX_CRASHES and crashes > live:
            return replica
    return None


def is_complete(target: Target, replicas: Sequence[Replica]) -> bool:
    """Returns True if enough replicas of the newest version answer, and all others may end."""
    if target.next:
        return False
    planner = _Planner(target, replicas)
    return 0 < target.wanted <= sum(planner.is_done(r) for r in replicas)


def is_failing(target: Target, replicas: Sequence[Replica]) -> bool:
    """Returns True if replicas of the newest version crash and none of them has answered since
    then."""
    current = [r for r in replicas if r.version == target.version and not r.outdated]
    if any(r.ready for r in current):
        return False
    return target.failing or any(r.crashes for r in current)


class _Planner:
    """Makes a plan step by step, and changes its copy of the replicas accordingly."""

    def __init__(self, target: Target, replicas: Sequence[Replica]) -> None:
        self.target = target
        self.replicas = list(replicas)
        self.ends: list[tuple[str, str]] = []
        self.starts: list[int] = []
        surge = 0 if target.exclusive else target.surge
        #: Maximum number of running replicas, and the number of those that have to answer while
        #: others end.
        self.limit = target.wanted + surge
        self.min_answering = target.wanted if surge else max(0, target.wanted - 1)

    def run(self) -> None:
        while self.end_one() or self.start_one():
            pass

    def is_current(self, replica: Replica) -> bool:
        return replica.version == self.target.version and not replica.outdated

    def may_stay(self, replica: Replica) -> bool:
        """Returns True if the replica needs no replacement. An exclusive replica on an unreachable
        worker is replaced only when its lease has expired."""
        return not replica.draining and (self.target.exclusive or not replica.unreachable)

    def is_done(self, replica: Replica) -> bool:
        """Returns True for a current replica that answers and stays."""
        return (
            self.is_current(replica) and self.may_stay(replica) and replica.answers
            and not replica.stopping
        )  # fmt: skip

    def count_running(self, replicas: Sequence[Replica]) -> int:
        """Returns the number of replicas that count towards the limit."""
        return sum(self.target.exclusive or not r.unreachable for r in replicas)

    def stands_still(self) -> bool:
        """Returns True if the update has to stop, so that the previous version stays. Without
        surge, that version has already ended."""
        live, version = self.target.live, self.target.version
        return self.target.failing and live not in (0, version) and self.limit > self.target.wanted

    def end_one(self) -> bool:
        """Ends the first replica that is not needed. Returns False if there is none."""
        remaining = [r for r in self.replicas if not r.stopping]
        found = self._find_unneeded(remaining) if remaining else None
        if found is None:
            return False
        replica, why = found
        index = self.replicas.index(replica)
        if replica.placed and (self.target.exclusive or not replica.unreachable):
            self.replicas[index] = replica._replace(stopping=True)
        else:
            del self.replicas[index]
        if replica.run:
            self.ends.append((replica.run, why))
        return True

    def _find_unneeded(self, remaining: list[Replica]) -> tuple[Replica, str] | None:
        """Returns a replica that can end now, with the reason, or None."""
        target, answering = self.target, sum(r.answers for r in remaining)
        if not target.wanted:
            return remaining[0], "0 replicas are wanted"

        def may_end(replica: Replica) -> bool:
            return not replica.answers or answering > self.min_answering

        for replica in remaining:
            if self.may_stay(replica):
                continue
            if replica.unreachable and answering >= self.min_answering:
                return replica, "its worker is unreachable"
            if not replica.unreachable and may_end(replica):
                return replica, "its worker is draining"
        staying = [r for r in remaining if self.may_stay(r)]
        current = [r for r in staying if self.is_current(r)]
        if len(current) > target.wanted:
            # Among equal replicas the newest one ends, because it has run for the shortest time.
            replica = min(reversed(current), key=lambda r: (r.ready, -r.crashes))
            if may_end(replica):
                return replica, f"{target.wanted} replicas are wanted"
        old = sorted(
            (r for r in staying if not self.is_current(r)),
            key=lambda r: (r.ready, r.version == target.live, -r.crashes),
        )
        if old:
            needed = self.min_answering - sum(map(self.is_done, current)) if target.live else 0
            useless = not old[0].ready and old[0].version != target.live
            if (useless or len(old) > needed) and may_end(old[0]):
                return old[0], self._why_old_ends(old, current)
        is_full = self.count_running(remaining) >= self.limit
        if self.stands_still() and current and len(old) < target.wanted and is_full:
            replica = max(current, key=lambda r: r.crashes)
            return replica, f"version {target.version} does not answer"
        return None

    def _why_old_ends(self, old: list[Replica], current: list[Replica]) -> str:
        wanted, version = self.target.wanted, self.target.version
        if len(old) > wanted and not any(map(self.is_done, current)):
            return f"{wanted} replicas are wanted"
        if old[0].version > version:
            return f"version {old[0].version} was rejected"
        is_restart = old[0].version == version
        return "replaced after a restart" if is_restart else f"replaced by version {version}"

    def start_one(self) -> bool:
        """Starts a replica if one is missing and there is room. Returns False otherwise."""
        target = self.target
        if not target.wanted or self.count_running(self.replicas) >= self.limit:
            return False
        staying = [r for r in self.replicas if not r.stopping and self.may_stay(r)]
        current = sum(map(self.is_current, staying))
        version, missing = target.version, target.wanted - current
        if self.stands_still():
            if len(staying) - current < target.wanted:
                version, missing = target.live, 1
            else:
                missing = 1 - current
        if missing <= 0:
            return False
        self.replicas.append(Replica("", version))
        self.starts.append(version)
        return True


class _StepPlanner:
    """Plans a step of an update, except the last one. It needs a surge."""

    def __init__(self, target: Target, replicas: Sequence[Replica]) -> None:
        self.target = target
        self.live = _Planner(
            target._replace(version=target.live, failing=False, next=0),
            [r for r in replicas if r.version != target.version],
        )
        self.next = [r for r in replicas if r.version == target.version]
        self.ends, self.starts = self.live.ends, self.live.starts

    def run(self) -> None:
        self.live.run()
        while self._end_one():
            pass
        while self.starts and self._count_running() > self.live.limit:
            # This replica can start only when a replica of the next version has ended.
            self.live.replicas.remove(Replica("", self.starts.pop()))
        while (
            self.target.wanted and len(self._staying()) < self.target.next
            and self._count_running() < self.live.limit
        ):  # fmt: skip
            self.next.append(Replica("", self.target.version))
            self.starts.append(self.target.version)

    def _staying(self) -> list[Replica]:
        return [r for r in self.next if not r.stopping]

    def _count_running(self) -> int:
        return self.live.count_running([*self.live.replicas, *self.next])

    def _end_one(self) -> bool:
        """Ends a replica of the next version that is not needed. Returns False if there is none."""
        for replica in sorted(self._staying(), key=lambda r: (r.answers, -r.crashes)):
            if (why := self._why_end(replica)) and self._may_end(replica):
                self.ends.append((replica.run, why))
                index = self.next.index(replica)
                if replica.placed and not replica.unreachable:
                    self.next[index] = replica._replace(stopping=True)
                else:
                    del self.next[index]
                return True
        return False

    def _may_end(self, replica: Replica) -> bool:
        wanted = self.target.wanted
        staying = [r for r in (*self.live.replicas, *self.next) if not r.stopping]
        answering = sum(r.answers for r in staying)
        if replica.unreachable:
            return answering >= wanted  # most of them still answer
        return not wanted or not replica.answers or answering > wanted

    def _why_end(self, replica: Replica) -> str:
        """Returns why a replica is not needed any more, or ""."""
        target, staying = self.target, self._staying()
        if not target.wanted:
            return "0 replicas are wanted"
        if replica.unreachable:
            return "its worker is unreachable"
        if replica.draining:
            return "its worker is draining"
        if replica.outdated:
            return "replaced after a restart"
        if len(staying) > target.next:
            return f"{target.next} of version {target.version} are wanted in this step"
        has_room = self.live.count_running([*self.live.replicas, *staying]) <= self.live.limit
        return "" if has_room or not self.starts else f"version {target.live} needs its place"
