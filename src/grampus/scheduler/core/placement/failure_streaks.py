"""Finds the workers on which tasks fail that succeed elsewhere.

A few failures in a row make a worker a *suspect*. That has to be quick, because a worker that fails
in milliseconds could take every task before the first one succeeds elsewhere. It is *blamed* only
when neither chance, bad input nor a passing outage explains its failures. One success ends both.

Times are in ms since boot.
"""

from __future__ import annotations

from math import prod
from typing import NamedTuple

from grampus.scheduler.core.inputs import Blame
from grampus.scheduler.core.placement.placement import WorkerCapacity

#: So many different task runs have to fail in a row to make a suspect.
SUSPECT_AFTER = 4
#: Blame needs failures in this many rounds, each followed by a success on another worker.
BLAME_AFTER_ROUNDS = 4
#: It also needs them to be this unlikely on a healthy worker, and to be rare on the others.
MAX_CHANCE, MAX_FAILED_ELSEWHERE = 1e-6, 1 / 3
#: The pause between two probes doubles within these bounds.
MIN_PROBE_PAUSE_MS, MAX_PROBE_PAUSE_MS = 5_000, 300_000
#: The number of outcomes on other workers between two probes grows up to this.
MAX_PROBE_DISTANCE = 20
#: A streak is forgotten this long after its last failure. It outlasts the pause of a daily task.
FORGET_AFTER_MS = 25 * 3_600_000
#: How many scopes are watched, and how many failures of a streak are kept.
MAX_SCOPES, MAX_FAILURES = 10_000, 64
#: Once a task has succeeded on this many workers, it is taken to succeed on all.
MAX_PROVEN = 64


class Scope(NamedTuple):
    """Attempts that are compared with each other. Failures affect only their own scopes."""

    group: str
    owner: str
    #: Both are "" for all tasks of the owner.
    workflow: str = ""
    task: str = ""

    @property
    def wider(self) -> Scope:
        return Scope(self.group, self.owner)


class Tally:
    """The outcomes in a scope. They are only counted while a worker has a streak there."""

    def __init__(self) -> None:
        self.successes = self.failures = 0
        #: The successes of task runs that had not failed, and the failures of streaks that ended.
        self.first_successes = self.ended_failures = 0
        #: Workers that have had a success, and no streak since.
        self.proven: set[WorkerCapacity] = set()
        self.streaks: dict[WorkerCapacity, Streak] = {}
        self.suspects: dict[WorkerCapacity, Streak] = {}
        self.blamed: dict[WorkerCapacity, Streak] = {}


class _Failure(NamedTuple):
    #: The successes in the streak's scope before it. Failures with equal numbers are one round.
    round: int
    #: The tally of its task, and the successes there before it.
    task: Tally
    successes: int
    is_blameless: bool


class Streak:
    """The failures of one worker in one scope since its last success there."""

    def __init__(self, tally: Tally, now: int) -> None:
        self._tally = tally
        #: Run, index and task name of the latest failure, for whoever looks for the cause.
        self.latest = ("", 0, "")
        #: By task run. Among all tasks of an owner, each task counts only once.
        self.failures: dict[tuple[str, int] | Scope, _Failure] = {}
        self.failed_at = self.suspected_at = self._probed_at = now
        #: What the tally has counted before the streak, or on this worker.
        self._own_successes, self._own_failures = tally.successes, tally.failures
        self._first_successes, self._ended_failures = tally.first_successes, tally.ended_failures
        #: How many failures it has had, including those that are no longer in `failures`.
        self.length = 0
        self._failed_probes = self._outcomes_at_probe = 0
        self._is_probing = False

    def add(self, key: tuple[str, int] | Scope, task: Tally, now: int, is_blameless: bool) -> None:
        self._tally.failures += 1
        self._own_failures += 1
        self.length += 1
        self._failed_probes += self._is_probing
        self.failed_at, self._is_probing = now, False
        failure = _Failure(self._tally.successes, task, task.successes, is_blameless)
        self.failures.setdefault(key, failure)
        if len(self.failures) > MAX_FAILURES:
            del self.failures[next(iter(self.failures))]

    def _elsewhere(self) -> tuple[int, int]:
        """Returns how many attempts have failed and ended on other workers meanwhile."""
        failed = self._tally.failures - self._own_failures
        return failed, failed + self._tally.successes - self._own_successes

    def deserves_blame(self) -> bool:
        """Compares the worker with all others or, as most of them may be broken too, with those
        whose streaks have ended. Tasks have to succeed there at the first try, because a task that
        always needs three would otherwise blame the workers of the first two."""
        tally = self._tally
        at_once = tally.first_successes - self._first_successes
        if at_once < SUSPECT_AFTER:
            return False
        if self._stands_out(*self._elsewhere()):
            return True
        failed = tally.ended_failures - self._ended_failures
        if failed > (failed + at_once) * MAX_FAILED_ELSEWHERE:
            return False
        return self._stands_out(failed, failed + tally.successes - self._own_successes)

    def _stands_out(self, failed: int, ended: int) -> bool:
        """The arguments count the attempts of the workers that it is compared with."""
        if failed > ended * MAX_FAILED_ELSEWHERE:
            return False
        failures = (each for each in self.failures.values() if not each.is_blameless)
        rounds = [f.round for f in failures if f.task.successes > f.successes]
        # Laplace's rule of succession, applied to one failure after another.
        chance = prod((failed + 1 + n) / (ended + 2 + n) for n in range(len(rounds)))
        return len(set(rounds)) >= BLAME_AFTER_ROUNDS and chance < MAX_CHANCE

    def on_suspected(self, now: int) -> None:
        self.suspected_at = self._probed_at = now
        self._outcomes_at_probe = self._elsewhere()[1]

    def on_probe(self, now: int) -> None:
        self._probed_at, self._is_probing = now, True
        self._outcomes_at_probe = self._elsewhere()[1]

    def is_probe_due(self, now: int, is_blamed: bool) -> bool:
        """Returns True if it is the worker's turn, even while others are free. The distance
        varies, so that probes don't fall in step with a pattern of bad inputs."""
        if is_blamed and now - self._probed_at < MIN_PROBE_PAUSE_MS:
            return False
        distance = min(2 + self._failed_probes, MAX_PROBE_DISTANCE)
        return self._elsewhere()[1] - self._outcomes_at_probe >= distance

    def is_pause_over(self, now: int) -> bool:
        """Returns True if the worker may get a task that would otherwise wait."""
        pause = MIN_PROBE_PAUSE_MS << min(self._failed_probes, 10)
        return now - self._probed_at >= min(pause, MAX_PROBE_PAUSE_MS)


class FailureStreaks:
    def __init__(self) -> None:
        #: The one with the newest failure is last.
        self.tallies: dict[Scope, Tally] = {}

    def on_failure(
        self,
        worker: WorkerCapacity,
        scope: Scope,
        key: tuple[str, int],
        now: int,
        is_blameless: bool = False,
    ) -> None:
        """Counts the first failure of the task run `key`. Blameless ones only make a suspect."""
        for each, name in ((scope, key), (scope.wider, scope)):
            tally = self.tallies.pop(each) if each in self.tallies else Tally()
            self.tallies[each] = tally
            streak = tally.streaks.setdefault(worker, Streak(tally, now))
            tally.proven.discard(worker)
            streak.latest = (*key, scope.task)
            streak.add(name, self.tallies[scope], now, is_blameless)
            if len(streak.failures) >= SUSPECT_AFTER and worker not in tally.suspects:
                tally.suspects[worker] = streak
                streak.on_suspected(now)
        while len(self.tallies) > MAX_SCOPES:
            del self.tallies[next(iter(self.tallies))]

    def inherit(self, worker: WorkerCapacity, blame: Blame, now: int) -> None:
        """Blames a worker as an earlier leader did."""
        for scope in blame.scopes:
            tally = self.tallies.setdefault(Scope(worker.group, *scope), Tally())
            streak = Streak(tally, now)
            streak.latest = blame.latest
            tally.streaks[worker] = tally.suspects[worker] = tally.blamed[worker] = streak

    def excuse(self, worker: WorkerCapacity, scope: Scope, key: tuple[str, int]) -> None:
        """Takes back a failure, because that task run has failed on a proven worker too."""
        for each, name in ((scope, key), (scope.wider, scope)):
            tally = self.tallies.get(each)
            if tally and worker in tally.streaks and worker not in tally.blamed:
                failures = tally.streaks[worker].failures
                failures.pop(name, None)
                if not failures:
                    self._end(worker, each)
                elif len(failures) < SUSPECT_AFTER:
                    tally.suspects.pop(worker, None)

    def on_success(self, worker: WorkerCapacity, scope: Scope, has_failed: bool) -> None:
        """`has_failed` is True if an earlier attempt of that task run has failed."""
        for each in (scope, scope.wider):
            if (tally := self.tallies.get(each)) is None:
                continue
            tally.successes += 1
            tally.first_successes += not has_failed
            if len(tally.proven) < MAX_PROVEN:
                tally.proven.add(worker)
            if each.task and worker in tally.blamed:
                # It was repaired. Other tasks that failed there may never run again to prove it.
                self.forget(worker, scope.owner)
            elif worker in tally.streaks:
                self._end(worker, each)

    def is_proven(self, worker: WorkerCapacity, scope: Scope) -> bool:
        """Returns True if the task succeeds on this worker. Otherwise it may be broken too."""
        tally = self.tallies.get(scope)
        return tally is not None and (worker in tally.proven or len(tally.proven) == MAX_PROVEN)

    def fails_several(self, worker: WorkerCapacity, scope: Scope) -> bool:
        """Returns True if the task hasn't succeeded there since it failed, and another task run or
        another task of its owner has failed there too."""
        tallies = [self.tallies.get(each) for each in (scope, scope.wider)]
        own, wider = (tally.streaks.get(worker) if tally else None for tally in tallies)
        return own is not None and any(len(each.failures) > 1 for each in (own, wider) if each)

    def review(self, now: int) -> list[Scope]:
        """Blames workers, and forgets old streaks. Returns the scopes that have suspects."""
        for scope, tally in list(self.tallies.items()):
            for worker, streak in list(tally.streaks.items()):
                if now - streak.failed_at >= FORGET_AFTER_MS:
                    self._end(worker, scope)
                elif worker in tally.suspects and streak.deserves_blame():
                    tally.blamed[worker] = streak
        return [scope for scope, tally in self.tallies.items() if tally.suspects]

    def forget(self, worker: WorkerCapacity, owner: str | None = None) -> None:
        """Ends all streaks of a worker, or those of one owner."""
        for scope, tally in list(self.tallies.items()):
            if worker in tally.streaks and owner in (None, scope.owner):
                self._end(worker, scope)

    def _end(self, worker: WorkerCapacity, scope: Scope) -> None:
        tally = self.tallies[scope]
        tally.ended_failures += tally.streaks.pop(worker).length
        tally.suspects.pop(worker, None)
        tally.blamed.pop(worker, None)
        if not tally.streaks:
            del self.tallies[scope]
