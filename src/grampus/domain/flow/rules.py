"""Decides the state of a task from the states of its upstream tasks. It does no I/O.

A task can name its upstream tasks in several ways. *Bad* means FAILED, TIMED_OUT, CANCELLED or
UPSTREAM_FAILED.

| it has         | all succeeded | one was skipped            | one is bad                    |
|----------------|---------------|----------------------------|-------------------------------|
| `after: x`     | goes on       | SKIPPED                    | UPSTREAM_FAILED, at once      |
| `either: x, y` | goes on       | goes on if one succeeded   | UPSTREAM_FAILED, at once      |
| `failed: x, y` | SKIPPED       | SKIPPED                    | goes on                       |
| `ended: x, y`  | goes on       | goes on                    | goes on                       |
| `cleanup: x`   | goes on       | if x has started           | if x has started              |

- A task that is `optional` and has FAILED, TIMED_OUT or was CANCELLED is not bad for `after`, and
  like a skipped one for `either`. UPSTREAM_FAILED is bad in any case.
- UPSTREAM_FAILED wins over SKIPPED, and SKIPPED over going on. Nothing but "bad" is decided before
  all tasks before it have ended, so the order in which tasks end changes no state.
- A cleanup waits for everything that follows its task, but not for what waits for the cleanup. Its
  own `after` and `either` give the order only.

Tasks are named by their index.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from copy import copy
from graphlib import CycleError
from heapq import heappop, heappush
from typing import Literal, NamedTuple

from grampus.domain.datasets.options import partition_templates
from grampus.domain.run import TaskState
from grampus.domain.workflow import Approve, StartWorkflow, Task, Wait

BAD = frozenset(
    {TaskState.FAILED, TaskState.TIMED_OUT, TaskState.CANCELLED, TaskState.UPSTREAM_FAILED}
)
FINAL = BAD | {TaskState.SUCCEEDED, TaskState.SKIPPED}
#: Maximum number of pairs of a cleanup task and a task for which it waits, in one workflow. Each
#: pair costs time whenever the graph is read, and when the run is cancelled.
MAX_AWAITED = 100_000
#: Maximum number of tasks in the text of a reason.
_MAX_NAMES = 3


class TaskEnd(NamedTuple):
    """The outcome of an upstream task, as the rules use it."""

    state: TaskState
    #: True if the task had an attempt in this round.
    started: bool = False


class Verdict(NamedTuple):
    """The state that the rules give to a task. READY means that it continues, and that its
    condition `when` is evaluated next."""

    state: Literal[TaskState.READY, TaskState.SKIPPED, TaskState.UPSTREAM_FAILED]
    reason: str


class Edge(NamedTuple):
    """A group of upstream tasks with a common condition."""

    kind: Literal["after", "either", "failed", "ended"]
    group: frozenset[int]


def has_rules(task: Task) -> bool:
    """Returns True if the task depends on others in another way than plain `after`."""
    return bool(task.either or task.failed or task.ended or task.cleanup or task.optional)


def needs_decision(task: Task) -> bool:
    """Returns True if the leader has to decide something before the task continues."""
    if task.when is not None or task.map is not None or partition_templates(task):
        return True
    return isinstance(task.action, StartWorkflow | Approve) or waits_for_leader(task)


def waits_for_leader(task: Task) -> bool:
    """Returns True if the task waits without an attempt, until the leader reports the end of the
    wait."""
    return isinstance(task.action, Wait) and task.action.file is None


def runs_on_worker(task: Task) -> bool:
    """Returns False if the leader reads the templates of the task, and no worker does."""
    return not isinstance(task.action, StartWorkflow | Approve) and not waits_for_leader(task)


def starts_attempt(task: Task) -> bool:
    """Returns True if the task starts an attempt of its own as soon as the rules let it
    continue."""
    return task.map is None and not isinstance(task.action, StartWorkflow | Wait | Approve)


class TooManyAwaited(ValueError):
    """Raised when the cleanup tasks of a workflow wait for too many tasks; see MAX_AWAITED."""


class FlowRules:
    """The edges and rules of a graph. They are computed once per version."""

    def __init__(self, tasks: Sequence[Task], max_awaited: int | None = None) -> None:
        """Raises `graphlib.CycleError` if tasks wait for each other, and TooManyAwaited if the
        cleanup tasks wait for more than `max_awaited` tasks in total."""
        self.tasks = tasks
        index = {task.name: number for number, task in enumerate(tasks)}
        every = range(len(tasks))
        self.edges = [_edges(task, index) for task in tasks]
        self.cleans = [index[task.cleanup] if task.cleanup else None for task in tasks]
        #: For each task, the tasks on which it depends: if one of them is bad, the task is
        #: UPSTREAM_FAILED.
        self.needs: list[frozenset[int]] = [
            frozenset(up for edge in edges if edge.kind in ("after", "either") for up in edge.group)
            if task.airflow is None
            else frozenset()
            for task, edges in zip(tasks, self.edges, strict=True)
        ]
        #: For each task, the tasks for which it waits, and the tasks that wait for it.
        self.upstream: list[set[int]] = [
            {up for edge in edges for up in edge.group} | ({x} if x is not None else set())
            for edges, x in zip(self.edges, self.cleans, strict=True)
        ]
        self.downstream: list[set[int]] = [set() for _ in tasks]
        for number, ups in enumerate(self.upstream):
            for up in ups:
                self.downstream[up].add(number)
        #: For each task with a cleanup task, the tasks downstream of it for which the cleanup task
        #: waits.
        self.scope: dict[int, set[int]] = {}
        if any(x is not None for x in self.cleans):
            self._add_scopes(max_awaited)
        #: Tasks that `on_failure: stop` does not skip, and tasks that run even after a
        #: cancellation.
        self.handlers: set[int] = set()
        self.cleaners: set[int] = set()
        if any(edge.kind in ("failed", "ended") for edges in self.edges for edge in edges) or any(
            x is not None for x in self.cleans
        ):
            self._find_handlers(self.order())
        # A dynamic run can clean up with any task. `open_maps` cancels its calls one by one.
        self.cleaners.update(number for number in every if tasks[number].dynamic)
        for number, task in enumerate(tasks):
            if task.airflow is not None and task.airflow.role in ("teardown", "callbacks"):
                self.cleaners.add(number)
        #: An optional approval is SKIPPED after a no. If it ends in another way, it is bad like any
        #: other task, so that nothing runs without a yes.
        self.optional = frozenset(
            n for n in every if tasks[n].optional and not isinstance(tasks[n].action, Approve)
        )

    def with_edges(self, edges: Iterable[tuple[int, int]], *, are_needed: bool) -> FlowRules:
        """Returns a copy in which the second task of each pair also waits for the first. That never
        skips it, but with `are_needed`, it is UPSTREAM_FAILED if the first is bad."""
        rules = copy(self)
        rules.upstream = [set(each) for each in self.upstream]
        rules.downstream = [set(each) for each in self.downstream]
        for up, down in edges:
            rules.upstream[down].add(up)
            rules.downstream[up].add(down)
        if are_needed:
            rules.needs = [
                needs | (rules.upstream[index] - self.upstream[index])
                for index, needs in enumerate(self.needs)
            ]
        return rules

    def order(self) -> list[int]:
        """Returns the tasks in running order. If several tasks could be next, the first declared
        one is. The scopes of cleanup tasks depend on this order, so it has to be the same on every
        server."""
        missing = [len(ups) for ups in self.upstream]
        ready = [number for number, count in enumerate(missing) if not count]
        found: list[int] = []
        while ready:
            number = heappop(ready)
            found.append(number)
            for down in self.downstream[number]:
                missing[down] -= 1
                if not missing[down]:
                    heappush(ready, down)
        if len(found) < len(self.tasks):
            raise CycleError("tasks wait for each other")
        return found

    def _add_scopes(self, max_awaited: int | None) -> None:
        """Makes each cleanup task wait for the tasks downstream of the task that it cleans up,
        except for those that wait for the cleanup task itself."""
        awaited = 0
        cleanups_of: dict[int, set[int]] = {}
        for number, cleaned in enumerate(self.cleans):
            if cleaned is not None:
                cleanups_of.setdefault(cleaned, set()).add(number)
        for x in self.order():  # outer ones first, because they wait for the inner cleanup tasks
            cleanups = cleanups_of.get(x)
            if cleanups:
                scope = self.scope[x] = self.follow([x]) - {x} - self.follow(cleanups)
                awaited += len(scope) * len(cleanups)
                if max_awaited is not None and awaited > max_awaited:
                    raise TooManyAwaited
                for number in scope:
                    self.downstream[number] |= cleanups
                for number in cleanups:
                    self.upstream[number] |= scope

    def _find_handlers(self, order: Iterable[int]) -> None:
        for number in order:
            ups, kinds = self.upstream[number], {edge.kind for edge in self.edges[number]}
            if self.cleans[number] is not None or (ups and ups <= self.cleaners):
                self.cleaners.add(number)
            if (
                kinds & {"failed", "ended"}
                or number in self.cleaners
                or (ups and ups <= self.handlers)
            ):
                self.handlers.add(number)

    def follow(self, roots: Iterable[int], but: Collection[int] = frozenset()) -> set[int]:
        """Returns `roots` and all tasks downstream of them by any edge. Tasks that are only
        reachable through `but` are excluded."""
        found = set(roots)
        left = list(found)
        while left:
            new = self.downstream[left.pop()] - found
            new.difference_update(but)
            found |= new
            left += new
        return found

    def breaks(self, index: int, state: TaskState) -> bool:
        """Returns True if a task with this state makes the run fail, and also the tasks that depend
        on it."""
        return state in BAD and (index not in self.optional or state == TaskState.UPSTREAM_FAILED)

    def decides(self, index: int) -> bool:
        """Returns False for a task of an Airflow DAG whose failure doesn't fail the run."""
        step = self.tasks[index].airflow
        return step is None or step.decides

    def judge(self, index: int, end_of: Callable[[int], TaskEnd]) -> Verdict:
        """Returns the state of a task whose upstream tasks have all ended."""
        for up in sorted(self.needs[index]):
            if self.breaks(up, end_of(up).state):
                return self.upstream_failed(up)
        skipped = reason = ""
        cleaned = self.cleans[index]
        if cleaned is not None:
            reason = f"it cleans up {self.tasks[cleaned].name}"
            if not end_of(cleaned).started:
                skipped = f"{self.tasks[cleaned].name} has never started"
        for edge in self.edges[index]:
            held, text = self._holds(edge, end_of)
            if not held:
                skipped = skipped or text
            else:
                reason = reason or text
        if skipped:
            return Verdict(TaskState.SKIPPED, skipped)
        if not reason and any(end_of(up).state != TaskState.SUCCEEDED for up in self.needs[index]):
            reason = f"{self._names(sorted(self.needs[index]))} ended"
        return Verdict(TaskState.READY, reason)

    def upstream_failed(self, up: int) -> Verdict:
        return Verdict(TaskState.UPSTREAM_FAILED, f"{self.tasks[up].name} did not succeed")

    def _holds(self, edge: Edge, end_of: Callable[[int], TaskEnd]) -> tuple[bool, str]:
        """Returns whether the condition of an edge holds, with a text that names the deciding
        tasks."""
        ends = {up: end_of(up) for up in sorted(edge.group)}
        match edge.kind:
            case "after":
                ((up, end),) = ends.items()
                if end.state == TaskState.SKIPPED:
                    return False, f"{self.tasks[up].name} was skipped"
                return True, ""
            case "either":
                good = [up for up, end in ends.items() if end.state == TaskState.SUCCEEDED]
                if good:
                    return True, f"{self._names(good)} succeeded"
                return False, f"of {self._names(ends)} none has succeeded"
            case "failed":
                bad = [
                    up
                    for up, end in ends.items()
                    # A task that `on_failure: stop` ended between two tries is SKIPPED, although it
                    # has started.
                    if end.state in BAD or (end.state == TaskState.SKIPPED and end.started)
                ]
                if bad:
                    return True, f"{self.tasks[bad[0]].name} {ends[bad[0]].state}"
                return False, f"of {self._names(ends)} none has failed"
            case "ended":
                return True, f"{self._names(ends)} ended"

    def _names(self, indexes: Collection[int]) -> str:
        """Returns `a`, `a and b`, or `a, b and 7 more`."""
        names = [self.tasks[index].name for index in indexes]
        if len(names) > _MAX_NAMES:
            names = [*names[: _MAX_NAMES - 1], f"{len(names) - _MAX_NAMES + 1} more"]
        return " and ".join(part for part in (", ".join(names[:-1]), names[-1]) if part)

    def next_round(
        self,
        states: Sequence[TaskEnd],
        is_settled: Callable[[int], bool],
        named: Collection[int] = frozenset(),
        by_hand: Collection[int] = frozenset(),
        edited: Collection[int] = frozenset(),
    ) -> set[int]:
        """Returns the tasks that a new round runs again. `named` are the tasks that the user has
        selected.

        These are the tasks that did not succeed, except optional tasks that failed and tasks whose
        state a rule decided (`is_settled`), and all tasks downstream of them. If such a task uses
        results that a cleanup task has removed, the task that creates them runs again, too.

        Tasks whose states users have set (`by_hand`) do not run again, except `named`. Tasks
        downstream of those in `edited` do."""
        again = set(named)
        by_hand = frozenset(by_hand) - again
        for index in edited:
            again |= self.downstream[index] - by_hand
        for index, end in enumerate(states):
            if index in by_hand:
                continue
            forgiven = index in self.optional and end.state in (
                TaskState.FAILED,
                TaskState.TIMED_OUT,
            )
            if end.state != TaskState.SUCCEEDED and not forgiven and not is_settled(index):
                again.add(index)
        return self.joining_round(again, frozenset(), states, by_hand)

    def joining_round(
        self,
        roots: Iterable[int],
        again: Collection[int],
        states: Sequence[TaskEnd],
        by_hand: Collection[int],
    ) -> set[int]:
        """Returns `roots`, and the tasks that they bring into a round which has `again` so far."""
        found = set(roots)
        left = list(found)
        while left:
            index = left.pop()
            others = list(self.downstream[index])
            if states[index].started and (cleaned := self.cleans[index]) is not None:
                others.append(cleaned)
            for other in others:
                if other not in found and other not in again and other not in by_hand:
                    found.add(other)
                    left.append(other)
        return found


def _edges(task: Task, index: dict[str, int]) -> tuple[Edge, ...]:
    """Returns the edges of a task. In a cleanup task, `after` and `either` only define the
    order."""
    found = [Edge("after", frozenset({index[name]})) for name in task.after]
    found += [Edge("either", _group(names, index)) for names in task.either]
    if task.cleanup:
        found = [Edge("ended", edge.group) for edge in found]
    found += [Edge("failed", _group(names, index)) for names in task.failed]
    found += [Edge("ended", _group(names, index)) for names in task.ended]
    return tuple(found)


def _group(names: Iterable[str], index: dict[str, int]) -> frozenset[int]:
    return frozenset(index[name] for name in names)
