"""Decides which workers a task keeps away from: those on which it has failed, those whose disks
are too small for it, and the suspects of `failure_streaks`. Times are in ms since boot."""

from __future__ import annotations

from collections.abc import Collection, Container, Iterator, Mapping
from typing import NamedTuple

from grampus.domain.cluster.small_disks import is_small_disk
from grampus.domain.datasets.damage import find_damage
from grampus.domain.flow.elements import task_index
from grampus.domain.run import AttemptState
from grampus.ledger.runs.events import AttemptFinished
from grampus.scheduler.core.inputs import LiveAttempt, ReadyTask, RunPlan, StateLoaded
from grampus.scheduler.core.placement.failure_streaks import FailureStreaks, Scope, Streak, Tally
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.placement.teams import Teams
from grampus.scheduler.core.ready_queue import ReadyQueue

#: How long a retry leaves a free slot unused, because it has failed on that worker. Tasks keep away
#: from a suspect for as long, if nothing runs elsewhere that could settle the matter.
PATIENCE_MS = 30_000
#: How long the last of several retries may wait for a worker on which it hasn't failed.
LAST_PATIENCE_MS = 30 * 60_000
#: How often waiting tasks are looked at again, and how often the evidence is weighed.
RECHECK_MS, REVIEW_MS = 1_000, 2_000
#: If most workers are suspects, tasks still prefer the others, unless there are more than this.
MAX_RANKED_LAST = 32


class Preference(NamedTuple):
    """Where a task should start, among the workers that can run it."""

    #: Suspects that come first, to see whether they have recovered.
    probes: list[WorkerCapacity]
    #: Workers that come last, and those of them that it doesn't use even if it has to wait.
    avoided: frozenset[WorkerCapacity]
    barred: frozenset[WorkerCapacity]
    #: Those of `avoided` on which other tasks keep failing, or whose disks are too small.
    suspects: frozenset[WorkerCapacity]
    #: Tasks with the same value wait for the same workers. See `ReadyTask.detour`.
    detour: tuple[object, ...]
    #: How long it passes up the workers on which it has failed.
    patience: int


class Avoidance:
    def __init__(self, teams: Teams, live: Mapping[int, Mapping[int, LiveAttempt]]) -> None:
        self._teams, self._live = teams, live
        self.streaks = FailureStreaks()
        self.plans: dict[str, RunPlan] = {}
        #: When a step is needed even without an input.
        self.next_due: int | None = None
        self._workers: dict[str, WorkerCapacity] = {}
        #: By run and index: where a task has failed, and since when it waits for another worker.
        self._failed_on: dict[str, dict[int, list[str]]] = {}
        self._waits_since: dict[str, dict[int, int]] = {}
        #: By run and index: the workers whose disks have turned out too small for a task.
        self._too_small: dict[str, dict[int, set[str]]] = {}
        #: The scopes with suspects that have an attempt on some other worker.
        self._running_elsewhere: set[Scope] = set()
        self._now = self._reviewed = 0

    # -- what has happened ----------------------------------------------------------------------

    def load(self, loaded: StateLoaded, now: int) -> None:
        """Call it after adding the workers."""
        self.plans = {plan.run: plan for plan in loaded.plans}
        staying = {each.session: each for each in self._workers.values() if not each.draining}
        for blame in loaded.blames:
            if blame.session in staying:
                self.streaks.inherit(staying[blame.session], blame, now)
        for run, index, worker in loaded.failures:
            self._failed_on.setdefault(run, {}).setdefault(index, []).append(worker)

    def add_run(self, plan: RunPlan) -> None:
        self.plans[plan.run] = plan
        for index, worker in plan.failures:
            names = self._failed_on.setdefault(plan.run, {}).setdefault(index, [])
            if worker not in names:
                names.append(worker)

    def add_worker(self, worker: WorkerCapacity) -> None:
        self._workers[worker.name] = worker

    def remove_worker(self, worker: WorkerCapacity) -> None:
        self._workers.pop(worker.name, None)
        self.streaks.forget(worker)

    def forget_run(self, run: str) -> None:
        for by_run in (self.plans, self._failed_on, self._waits_since, self._too_small):
            by_run.pop(run, None)

    def on_finished(
        self, worker: WorkerCapacity, attempt: LiveAttempt, event: AttemptFinished, now: int
    ) -> None:
        """Call it for each attempt that has ended by itself."""
        run, index = attempt.key
        if event.state == AttemptState.CANCELLED and is_small_disk(event.error):
            self._too_small.setdefault(run, {}).setdefault(index, set()).add(worker.name)
        elif attempt.endpoint is not None:
            # Its run may last for years, and disks change.
            self._too_small.pop(run, None)
        elif event.state == AttemptState.SUCCEEDED or event.not_yet is True:
            failed_on = self._failed_on.get(attempt.run)
            has_failed = bool(failed_on and failed_on.pop(attempt.index, None))
            if self.streaks.tallies and (scope := self._scope_of(attempt)):
                self.streaks.on_success(worker, scope, has_failed)
        elif event.state in (AttemptState.FAILED, AttemptState.TIMED_OUT):
            self._on_failure(worker, attempt, event.error, now)

    def _on_failure(
        self, worker: WorkerCapacity, attempt: LiveAttempt, error: str, now: int
    ) -> None:
        run, index = attempt.key
        self._waits_since.get(run, {}).pop(index, None)
        names = self._failed_on.setdefault(run, {}).setdefault(index, [])
        if worker.name in names:
            names.remove(worker.name)
            names.append(worker.name)  # The latest comes last.
            return
        names.append(worker.name)
        if (scope := self._scope_of(attempt)) is None:
            return
        if len(names) == 1:
            # A dataset that the servers have lost still works wherever there is a copy.
            self.streaks.on_failure(worker, scope, attempt.key, now, bool(find_damage(error)))
        elif (first := self._workers.get(names[0])) and self.streaks.is_proven(worker, scope):
            self.streaks.excuse(first, scope, attempt.key)

    def advance(self, now: int) -> bool:
        """Call it in each step. Returns True if waiting tasks have to be looked at again."""
        self._now = now
        if now - self._reviewed >= REVIEW_MS:
            self._review()
        if self.next_due is None or now < self.next_due:
            return False
        self.next_due = None
        return True

    def _review(self) -> None:
        self._reviewed, self._running_elsewhere = self._now, set()
        scopes, tallies = set(self.streaks.review(self._now)), self.streaks.tallies
        for worker in self._workers.values() if scopes else ():
            live = self._live.get(worker.session, {}).values()
            for scope in filter(None, (self._scope_of(each) for each in live if each.slots)):
                for each in (scope, scope.wider):
                    if each in scopes and worker not in tallies[each].suspects:
                        self._running_elsewhere.add(each)

    def _scope_of(self, work: LiveAttempt | ReadyTask) -> Scope | None:
        if (plan := self.plans.get(work.run)) is None:
            return None
        task = plan.tasks[task_index(work.index)]
        return Scope(task.group, self._teams.owners.get(work.run, ""), plan.workflow, task.name)

    # -- placement ------------------------------------------------------------------------------

    def concerns(self, task: ReadyTask) -> bool:
        """Returns False if the task has no preference, which is quick to find out."""
        if task.run in self._failed_on and task.index in self._failed_on[task.run]:
            return True
        if self._too_small and self.too_small_for(task.run, task.index):
            return True
        return bool(self.streaks.tallies and self._tallies_with_suspects(task))

    def too_small_for(self, run: str, index: int) -> set[str]:
        return self._too_small.get(run, {}).get(index, set())

    def may_fit_elsewhere(self, worker: WorkerCapacity, attempt: LiveAttempt) -> bool:
        """Returns True if an attempt whose data doesn't fit on its worker should be returned rather
        than fail. A task only comes back to that worker if no other one can run it."""
        small = self.too_small_for(*attempt.key)
        if worker.name in small:
            return False
        others = (x for x in self._workers.values() if x is not worker and x.name not in small)
        return any(each.group == worker.group for each in others)

    def failed_on(self, task: ReadyTask) -> list[str]:
        return self._failed_on.get(task.run, {}).get(task.index, [])

    def _tried(self, task: ReadyTask) -> list[WorkerCapacity]:
        return [self._workers[name] for name in self.failed_on(task) if name in self._workers]

    def preference(self, task: ReadyTask, able: Collection[WorkerCapacity]) -> Preference:
        """`able` are the workers that could run the task if they were free. It never avoids all."""
        names = self.too_small_for(task.run, task.index)
        small = frozenset(worker for worker in able if worker.name in names) if names else None
        if not small:
            return self._preference(task, able)
        larger = [worker for worker in able if worker not in small]
        coming = [worker for worker in self._expected(task, able) if worker.name not in names]
        if len(larger) + len(coming) < (task.needs.nodes if task.needs else 1):
            return self._preference(task, able)
        found = self._preference(task, larger)
        return found._replace(
            avoided=found.avoided | small,
            barred=found.barred | small,
            suspects=found.suspects | small,
            detour=(*found.detour, "small disks", *sorted(names)),
        )

    def _preference(self, task: ReadyTask, able: Collection[WorkerCapacity]) -> Preference:
        tried = [worker for worker in self._tried(task) if worker in able]
        failed = set(tried)
        spare = len(able) - (task.needs.nodes if task.needs else 1)
        found, closed = self._suspects(task, able, spare)
        suspects = frozenset(worker for worker, _, _ in found)
        avoided = suspects | failed
        if len(avoided) > spare and not any(self._expected(task, self._tried(task))):
            failed &= suspects
            # It takes the workers in turn, or a broken one would get all its remaining retries.
            avoided = suspects or frozenset(tried[len(tried) - spare :])
        waited = self._now - self._waits_since.get(task.run, {}).get(task.index, self._now)
        longer: tuple[object, ...] = ()
        if waited >= PATIENCE_MS and failed:
            longer = self._reason_to_wait_longer(task, failed, set(able) - avoided - set(tried))
        patience = LAST_PATIENCE_MS if longer else PATIENCE_MS
        barred = set(failed) if waited < patience else set()
        probes: list[WorkerCapacity] = []
        detour: dict[object, None] = {}
        has_retries = self._has_retries(task)
        blamed = {w for w, scope, _ in found if w in self.streaks.tallies[scope].blamed}
        for worker, scope, streak in found:
            is_blamed = worker in blamed
            # Without retries, nothing would ever settle a mere suspicion.
            is_new = not is_blamed and not self.failed_on(task)
            may_probe = worker not in failed and (has_retries or is_new)
            detour[scope, may_probe] = None
            if may_probe and streak.is_probe_due(self._now, is_blamed):
                probes.append(worker)
            is_worth_waiting = worker in closed and (
                is_blamed
                or scope in self._running_elsewhere
                or self._now - streak.suspected_at < PATIENCE_MS
            )
            if is_worth_waiting and not (may_probe and streak.is_pause_over(self._now)):
                barred.add(worker)
        # A task that waits longer must not hold up retries with less patience.
        name = (*(detour or sorted(self.failed_on(task))), *longer)
        return Preference(probes, avoided, frozenset(barred), suspects, name, patience)

    def on_placed(self, task: ReadyTask, worker: WorkerCapacity) -> None:
        if self.streaks.tallies:
            for _, tally in self._tallies_with_suspects(task):
                if worker in tally.suspects:
                    tally.suspects[worker].on_probe(self._now)

    def on_waiting(self, task: ReadyTask) -> None:
        """Call it when a task would have started but for its preference."""
        if self.failed_on(task):
            self._waits_since.setdefault(task.run, {}).setdefault(task.index, self._now)
        if self.next_due is None:
            self.next_due = self._now + RECHECK_MS

    def step_aside(self, queue: ReadyQueue, task: ReadyTask, preference: Preference) -> bool:
        """As `on_waiting`, and moves the task to the line of its detour, so that the tasks behind
        it can use the workers that it avoids. Returns False if it is there already."""
        self.on_waiting(task)
        if task.detour == preference.detour:
            return False
        queue.divert(task, preference.detour)
        self.next_due = self._now
        return True

    def _tallies_with_suspects(self, task: ReadyTask) -> list[tuple[Scope, Tally]]:
        scope, tallies = None if task.endpoint else self._scope_of(task), self.streaks.tallies
        scopes = () if scope is None else (scope, scope.wider)
        return [(s, tallies[s]) for s in scopes if s in tallies and tallies[s].suspects]

    def _suspects(
        self, task: ReadyTask, able: Collection[WorkerCapacity], spare: int
    ) -> tuple[list[tuple[WorkerCapacity, Scope, Streak]], set[WorkerCapacity]]:
        """Returns the streaks of the workers that come last, and the workers that the task may
        leave unused. Those are at most half of all, and at most `spare`. If there are more
        suspects, the task may be at fault, so they are only blamed ones."""
        most = max(min(len(able) // 2, spare), 0)
        most_last = max(most, min(spare, MAX_RANKED_LAST))
        tallies, unable = self._tallies_with_suspects(task), len(self._workers) - len(able)
        is_everywhere = any(len(tally.suspects) - unable > most_last for _, tally in tallies)
        if is_everywhere and not any(tally.blamed for _, tally in tallies):
            return [], set()  # Without looking at each worker of a large cluster.
        found = [
            (w, s, streak) for s, t in tallies for w, streak in t.suspects.items() if w in able
        ]
        suspects = {worker for worker, _, _ in found}
        if len(suspects) <= most:
            return found, suspects
        blamed = dict.fromkeys(w for _, tally in tallies for w in tally.blamed if w in able)
        if len(blamed) > most:
            expected = sum(1 for _ in self._expected(task, able))
            most = max(min((len(able) + expected) // 2, spare + expected), 0)
        closed = set(list(blamed)[:most])
        if len(suspects) > most_last:
            found = [each for each in found if each[0] in closed]
        return found, closed

    def _expected(
        self, task: ReadyTask, known: Container[WorkerCapacity]
    ) -> Iterator[WorkerCapacity]:
        """Yields other workers that are about to be available, as all are after an election."""
        for worker in self._workers.values():
            is_coming = worker.group == task.group and worker.counts and not worker.is_available
            if is_coming and worker not in known:
                yield worker

    def _reason_to_wait_longer(
        self, task: ReadyTask, failed: set[WorkerCapacity], untried: set[WorkerCapacity]
    ) -> tuple[object, ...]:
        """Returns what sets its detour apart if the task waits longer for an untried worker, or ().

        Only the last of several retries does: once its run has had a slot on such a worker, or
        while others fail where it has failed. A booked task would hold unused room all that time.
        """
        if task.books or not untried or (scope := self._scope_of(task)) is None:
            return ()
        if not task.attempt > self.plans[task.run].tasks[task_index(task.index)].retry.max > 1:
            return ()
        if LAST_PATIENCE_MS in task.detour or any(
            attempt.run == task.run and attempt.slots
            for worker in untried
            for attempt in self._live.get(worker.session, {}).values()
        ):
            return (LAST_PATIENCE_MS,)
        is_doubted = all(self.streaks.fails_several(worker, scope) for worker in failed)
        return (scope,) if is_doubted else ()

    def _has_retries(self, task: ReadyTask) -> bool:
        """Returns True if the task is certain to get another attempt, should this one fail."""
        if (plan := self.plans.get(task.run)) is None:
            return False
        retry = plan.tasks[task_index(task.index)].retry
        return task.attempt <= retry.max and retry.on_exit is None and retry.on_exception is None
