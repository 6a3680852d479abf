"""Decides which tasks of a workflow run in this process, by the rules that servers use."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterator
from graphlib import TopologicalSorter
from typing import Any

from grampus.domain.flow.conditions import Condition
from grampus.domain.flow.rules import FINAL, FlowRules, TaskEnd
from grampus.domain.run import TaskState
from grampus.domain.workflow import Approve, Task, Wait, Workflow
from grampus.sdk.local_run.answers import Declined
from grampus.tasks.failure import TaskFailure

#: Called with the name of a task, its state, why it did not run, and its exception.
OnEnd = Callable[[str, TaskState, str, Exception | None], None]


class LocalFlow:
    """Scheduler of one run, which runs its tasks one after the other."""

    def __init__(
        self,
        workflow: Workflow,
        execute: Callable[[Task], Any],
        ask: Callable[[Task], Condition],
        on_end: OnEnd,
    ) -> None:
        """`execute` runs a task, or raises its exception. `ask` says whether it runs."""
        self._tasks = workflow.tasks
        self._stops = workflow.on_failure == "stop"
        self._execute = execute
        self._ask = ask
        self._on_end = on_end
        self._rules = FlowRules(workflow.tasks)
        self._ends = [TaskEnd(TaskState.WAITING)] * len(workflow.tasks)
        #: The exception of the first task whose failure fails the run.
        self._failure: BaseException | None = None

    def run(self, raises: bool) -> None:
        """Runs the tasks. With `raises` it finally raises the exception of the first task that
        fails the run, after the tasks that react to failures and those that clean up."""
        for index in self._order():
            if self._ends[index].state in FINAL:
                continue
            verdict = self._rules.judge(index, self._ends.__getitem__)
            if verdict.state != TaskState.READY:
                self._end(index, verdict.state, verdict.reason)
                continue
            try:
                error = self._try(index)
            except KeyboardInterrupt as interrupt:
                if isinstance(self._failure, KeyboardInterrupt):
                    raise  # A second Ctrl-C also ends the tasks that clean up.
                self._failure, raises = interrupt, True
                self._end(index, TaskState.CANCELLED, "", started=True)
                self._end_others(self._rules.cleaners, TaskState.CANCELLED, "the run is cancelled")
                continue
            is_first = self._failure is None
            if error is not None and is_first and self._rules.breaks(index, TaskState.FAILED):
                self._failure = error
                if self._stops or raises:
                    reason = f"{self._tasks[index].name} failed: the run stops"
                    self._end_others(self._rules.handlers, TaskState.SKIPPED, reason)
        if self._failure is not None and raises:
            raise self._failure

    def _order(self) -> Iterator[int]:
        """Yields the indexes of the tasks, each after its upstream tasks, and otherwise in the
        order of their declaration. Tasks share their arguments here, so one that changes a value
        must not overtake an earlier one that reads it."""
        sorter = TopologicalSorter(dict(enumerate(self._rules.upstream)))
        sorter.prepare()
        ready = sorted(sorter.get_ready())
        while ready:
            yield (first := heapq.heappop(ready))
            sorter.done(first)
            for index in sorter.get_ready():
                heapq.heappush(ready, index)

    def _try(self, index: int) -> Exception | None:
        """Runs a task, unless its condition is false. Returns its exception, if it fails."""
        task = self._tasks[index]
        if task.when is not None or task.reads:
            condition = self._ask(task)
            if condition.outcome == "skip":
                self._end(index, TaskState.SKIPPED, condition.reason)
                return None
            if condition.outcome == "fail":
                failure = TaskFailure(f"{task.name}: {condition.reason}")
                self._end(index, TaskState.FAILED, condition.reason, error=failure)
                return failure
        try:
            self._execute(task)
        except Exception as error:
            if task.optional and (isinstance(task.action, Wait) or _is_no(task, error)):
                # The wait has ended without a result. That is not a failure.
                self._end(index, TaskState.SKIPPED, str(error))
                return None
            self._end(index, TaskState.FAILED, "", started=True, error=error)
            return error
        self._end(index, TaskState.SUCCEEDED, "", started=True)
        return None

    def _end(
        self,
        index: int,
        state: TaskState,
        reason: str,
        started: bool = False,
        error: Exception | None = None,
    ) -> None:
        self._ends[index] = TaskEnd(state, started)
        self._on_end(self._tasks[index].name, state, reason, error)

    def _end_others(self, spared: set[int], state: TaskState, reason: str) -> None:
        """Ends all tasks that have not run, except the spared ones."""
        for index in self._order():
            broken = [up for up in self._rules.needs[index] if self._is_broken(up)]
            if self._ends[index].state in FINAL:
                continue
            if broken and state == TaskState.SKIPPED:
                verdict = self._rules.upstream_failed(min(broken))
                self._end(index, verdict.state, verdict.reason)
            elif index not in spared:
                self._end(index, state, reason)

    def _is_broken(self, index: int) -> bool:
        return self._rules.breaks(index, self._ends[index].state)


def _is_no(task: Task, error: Exception) -> bool:
    return isinstance(task.action, Approve) and isinstance(error, Declined)
