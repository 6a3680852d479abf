"""Plans the rerun of a graph.

Rule: this runs in `apply`, so its time has to grow linearly with the tasks and their edges.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from itertools import filterfalse
from typing import NamedTuple

from grampus.domain.airflow.tasks import mapped_group_of
from grampus.domain.flow.reused_results import used_params
from grampus.domain.flow.rules import FlowRules, TaskEnd
from grampus.domain.graph import references_of
from grampus.domain.reruns.dags import newly_expanded, setups_and_teardowns
from grampus.domain.reruns.matching import Matches, is_expression
from grampus.domain.reruns.plan import READS_CONTEXT, SELECTED, Obstacle, Plan, Step, stale_result
from grampus.domain.reruns.selection import Selection
from grampus.domain.run import TaskState
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.workflow import Approve, StartWorkflow, Task


class Outcome(NamedTuple):
    """How a task ended in the earlier run."""

    end: TaskEnd
    #: A condition or rule has decided its state.
    is_settled: bool = False
    #: A user has set its state, and has done so after the run ended.
    by_hand: bool = False
    is_edited: bool = False
    #: How many elements it has.
    elements: int = 0
    #: What `keep` has released.
    lacks_result: bool = False
    lacks_files: bool = False
    has_checkpoints: bool = False
    #: An element, or a task of its sub-run, has succeeded.
    has_finished_parts: bool = False

    @property
    def has_succeeded(self) -> bool:
        return self.end.state == TaskState.SUCCEEDED

    @property
    def has_finished_work(self) -> bool:
        return self.has_succeeded or self.has_finished_parts


class EarlierGraph(NamedTuple):
    run: str
    tasks: Sequence[Task]
    outcomes: Sequence[Outcome]
    #: The params that have another value in the new run.
    changed_params: Sequence[str]
    #: The run continues itself, so its approvals still count.
    in_place: bool = False
    #: The tasks that have read `context().params`, and so may have used any of them.
    readers: frozenset[int] = frozenset()


#: A new task counts as done while the planner finds out what the selection alone covers.
_ASSUMED = Outcome(TaskEnd(TaskState.SUCCEEDED))


def plan_graph(
    earlier: EarlierGraph,
    tasks: Sequence[Task],
    rules: FlowRules,
    matches: Matches,
    selection: Selection,
) -> Plan:
    """`tasks` and `rules` belong to the new version."""
    return _Planner(earlier, tasks, rules, matches, selection).plan()


class _Planner:
    def __init__(
        self,
        earlier: EarlierGraph,
        tasks: Sequence[Task],
        rules: FlowRules,
        matches: Matches,
        selection: Selection,
    ) -> None:
        self._earlier, self._tasks, self._rules = earlier, tasks, rules
        self._matches, self._selection = matches, selection
        self._index = {task.name: index for index, task in enumerate(tasks)}
        self._outcomes = [
            earlier.outcomes[matches.same[index]] if index in matches.same else _ASSUMED
            for index in range(len(tasks))
        ]
        self._ends = [each.end for each in self._outcomes]
        self._by_hand = {index for index, each in enumerate(self._outcomes) if each.by_hand}
        self._cleaned = {rules.cleans[each] for each in rules.cleaners if self._ends[each].started}
        #: The result of `_finished_among`, by the `id` of a list in `matches.similar`.
        self._finished: dict[int, Task | None] = {}
        heads = (head.partition(".")[0] for head in selection.heads())
        self._selected = {self._index[name] for name in heads if name in self._index}
        self._covered = self._next_round(self._selected)
        undecided = {index for index in matches.edited if self._outcomes[index].is_settled}
        self._again = self._next_round({*self._selected, *matches.similar, *undecided})
        started = {index for index, each in enumerate(self._outcomes) if each.end.started}
        self._setups = setups_and_teardowns(
            tasks, self._again, started if earlier.in_place else None
        )
        #: The tasks in mapped groups of which only some elements run again.
        self._partly: set[int] = set()
        for index in rules.order() if any(map(mapped_group_of, tasks)) else ():
            if mapped_group_of(tasks[index]) and self._keeps_elements(index):
                self._partly.add(index)

    def _keeps_elements(self, index: int) -> bool:
        outcome, is_named = self._outcomes[index], self._selection.has(self._tasks[index].name)
        if index not in self._again or is_named or outcome.is_edited:
            return False
        return bool(outcome.elements) and not self._why_from_scratch(index)

    def _next_round(self, named: Collection[int]) -> set[int]:
        outcomes, resumes = self._outcomes, self._selection.unfinished
        return self._rules.next_round(
            self._ends,
            lambda index: outcomes[index].is_settled,
            named,
            by_hand=self._by_hand,
            edited={index for index, each in enumerate(outcomes) if each.is_edited and resumes},
        )

    def plan(self) -> Plan:
        for name in self._selection.names:
            if fault := self._fault_in(name):
                return Plan(obstacle=Obstacle(fault, is_unknown_name=True))
        steps = [self._with_checkpoints(index) for index in range(len(self._tasks))]
        obstacle = (
            self._unfinished_upstream(steps)
            or self._earlier_approval()
            or self._repeated_call(steps)
            or self._changed_param()
            or self._expired_input(steps)
            or self._unknown_length(steps)
            or self._missing_checkpoints(steps)
        )
        kept = set(self._matches.same.values())
        steps += [
            Step(task.name, "drop", "the new version doesn't make this call", index)
            for index, task in enumerate(self._earlier.tasks)
            if index not in kept and self._index.get(task.name) not in self._matches.similar
        ]
        return Plan(tuple(steps), obstacle)

    def _fault_in(self, name: str) -> str:
        head, slash, _ = name.partition("/")
        task, dot, number = head.partition(".")
        if (index := self._index.get(task)) is None:
            return f"has no task {task}{did_you_mean(task, self._index)}"
        if slash and not isinstance(self._tasks[index].action, StartWorkflow):
            return f"has no task {name}, because {task} isn't a sub-workflow"
        count = self._outcomes[index].elements
        if dot and not (number.isdecimal() and len(number) < 9 and int(number) < count):
            return f"has no element {head} to rerun. To run all of them, use --from {task}"
        return ""

    def _with_checkpoints(self, index: int) -> Step:
        """Checkpoints only count if the task has the same inputs as before."""
        step = self._step(index)._replace(is_selected=index in self._selected)
        if step.action not in ("run", "continue") or not self._tasks[index].checkpoints:
            return step
        is_resumed = step.is_selected and self._selection.keeps_checkpoints
        if (
            self._outcomes[index].has_checkpoints
            and (is_resumed or not step.starts_over)
            and not (self._changed_upstream(index) or self._was_cleaned_up(index))
            and not self._used_params(index)
        ):
            reason = f"{step.reason}; it resumes from its checkpoints"
            return step._replace(reason=reason, resumes=True)
        return step._replace(reason=f"{step.reason}; it starts without checkpoints")

    def _step(self, index: int) -> Step:
        name, there = self._tasks[index].name, self._matches.same.get(index)
        from_scratch = Step(name, "run", earlier=there, starts_over=True)
        if index in self._setups and not self._outcomes[index].by_hand:
            return from_scratch._replace(reason=self._setups[index])
        if index not in self._again:
            return self._reuse(index, self._matches.same[index])
        if self._selection.has(name):
            may_skip = "; its conditions may skip it again" * self._outcomes[index].is_settled
            return from_scratch._replace(reason=SELECTED + may_skip)
        if not self._is_asked(index) and (reason := self._why_repeated(index)):
            return Step(name, "stop", reason, there)
        if reason := self._why_from_scratch(index):
            return from_scratch._replace(reason=reason)
        outcome = self._outcomes[index]
        reason = (
            "you selected a part of it"
            if index in self._selected
            else f"it was {outcome.end.state}"
        )
        if index in self._partly and index not in self._selected:
            reason = "only the elements that failed, or whose upstream elements run again"
        has_parts = outcome.elements or isinstance(self._tasks[index].action, StartWorkflow)
        if not has_parts:
            return Step(name, "run", reason, there)
        return Step(name, "continue", reason, there, lacks_results=not outcome.has_finished_parts)

    def _is_asked(self, index: int) -> bool:
        """Returns True if the selection covers everything that a task in the round would repeat.
        A task that has failed, or of which a part is selected, doesn't cover its other parts."""
        upstream = self._rules.upstream[index]
        if any(up in self._covered or self._outcomes[up].is_edited for up in upstream):
            return index in self._covered
        if index not in self._matches.same:
            return index in self._covered and index not in self._selected
        loses_parts = self._outcomes[index].has_finished_parts and self._changed_upstream(index)
        return index in self._covered and not loses_parts

    def _why_from_scratch(self, index: int) -> str:
        """Returns why no part of a task's earlier work counts, or ""."""
        if cause := self._changed_upstream(index):
            return f"it is downstream of {cause}"
        if index not in self._matches.same:
            return "it is new, or its arguments have changed"
        if self._was_cleaned_up(index):
            return "a cleanup task has removed what it made"
        used = self._used_params(index)
        if used and not self._selection.unfinished and index not in self._selected:
            return f"it was {self._outcomes[index].end.state}, and had a different {used[0]}"
        return ""

    def _used_params(self, index: int) -> list[str]:
        return self._params_of(self._tasks[index], self._matches.same.get(index))

    def _params_of(self, task: Task, there: int | None) -> list[str]:
        """Returns the changed params that a task uses. `there` is its index in the earlier run."""
        changed = self._earlier.changed_params
        return list(changed) if there in self._earlier.readers else used_params(task, changed)

    def _reuse(self, index: int, there: int) -> Step:
        name, old = self._tasks[index].name, self._earlier.tasks[there]
        notes, warning = [], ""
        reuses = f"reuses its result from run {self._earlier.run}"
        if old.name != name:
            notes.append(f"it was named {old.name}")
        if not self._outcomes[index].has_succeeded:
            notes.append(f"it stays {self._outcomes[index].end.state}")
        if index in self._matches.edited:
            notes.append("its definition has changed")
            warning = f"{reuses}, although its definition has changed"
        if used := ", ".join(self._params_of(old, there)):
            notes.append(f"it had a different {used}")
            warning = f"{reuses}, which had a different {used}"
        lacks_results = not self._outcomes[index].has_succeeded
        return Step(name, "reuse", "; ".join(notes), there, warning, lacks_results=lacks_results)

    def _changed_upstream(self, index: int) -> str:
        """In a mapped group, an element of an upstream task only affects the one after it."""
        group = mapped_group_of(self._tasks[index])
        upstream = sorted(
            up
            for up in self._rules.upstream[index]
            if up not in self._partly or mapped_group_of(self._tasks[up]) != group
        )
        changed = (up for up in upstream if up in self._again or self._outcomes[up].is_edited)
        return next((self._tasks[up].name for up in changed), "")

    def _was_cleaned_up(self, index: int) -> bool:
        return index in self._cleaned

    def _why_repeated(self, index: int) -> str:
        """Returns why a task would repeat finished work, or ""."""
        if is_expression(task := self._tasks[index]):
            return ""
        if task.airflow and (task.airflow.empty or task.airflow.role in ("teardown", "callbacks")):
            return ""
        if index in self._matches.same:
            if not self._outcomes[index].has_finished_work:
                return ""
            cause = self._changed_upstream(index)
            return f"it follows {cause}, which has changed" if cause else "it was cleaned up"
        if (old := self._finished_among(self._matches.similar[index])) is None:
            return ""
        if old.name == task.name:
            return "its arguments have changed"
        return f"it may be {old.name} with another name or other arguments"

    def _finished_among(self, similar: list[int]) -> Task | None:
        """Returns the first of these earlier tasks that has finished some work."""
        if id(similar) not in self._finished:
            tasks, outcomes = self._earlier.tasks, self._earlier.outcomes
            done = (tasks[there] for there in similar if outcomes[there].has_finished_work)
            self._finished[id(similar)] = next(filterfalse(is_expression, done), None)
        return self._finished[id(similar)]

    def _repeated_call(self, steps: Sequence[Step]) -> Obstacle | None:
        stops = {index for index, step in enumerate(steps) if step.action == "stop"}
        if not stops:
            return None
        first = [steps[index] for index in self._earliest(stops)]
        text = (
            f"{first[0].name} would repeat work that run {self._earlier.run} has finished:"
            f" {first[0].reason}"
        )
        return Obstacle(text, tuple(step.name for step in first))

    def _unfinished_upstream(self, steps: Sequence[Step]) -> Obstacle | None:
        """Without `unfinished`, a run begins with the selected tasks, and never before them."""
        if self._selection.unfinished:
            return None
        below, above, left = self._rules.follow(self._selected), set[int](), list(self._selected)
        while left:
            new = self._rules.upstream[left.pop()] - above
            above |= new
            left += new
        run, first = self._earlier.run, ", ".join(self._selection.names)
        missing = {
            index
            for index in (above - below) & self._again
            if steps[index].action != "stop" and not is_expression(self._tasks[index])
            if index not in self._matches.same or not self._outcomes[index].has_succeeded
        }
        if not (earliest := self._earliest(missing)):
            return None
        name, state = self._tasks[earliest[0]].name, self._outcomes[earliest[0]].end.state
        text = f"{name} is {state} in run {run}, and {first} needs it"
        if earliest[0] not in self._matches.same:
            text = f"run {run} has no result for {name}, and {first} needs it"
        return Obstacle(text, tuple(self._tasks[index].name for index in earliest))

    def _earliest(self, indexes: set[int]) -> list[int]:
        """Returns the given tasks that aren't downstream of any other given task."""
        downstream = (down for each in indexes for down in self._rules.downstream[each])
        return sorted(indexes - self._rules.follow(downstream))

    def _earlier_approval(self) -> Obstacle | None:
        """A yes counts only for its own run, because the new one may have other params or code."""
        checked: set[int] = set()
        for index, task in enumerate(self._tasks):
            if self._earlier.in_place or not isinstance(task.action, Approve):
                continue
            approved = self._rules.follow([index], but=checked)
            checked |= approved
            for taken in approved - self._again:
                if (
                    self._outcomes[taken].has_succeeded
                    and self._again & self._rules.downstream[taken]
                ):
                    text = (
                        f"an approval counts only for its own run, so {task.name} has to ask again"
                    )
                    return Obstacle(text, (task.name,))
        return None

    def _changed_param(self) -> Obstacle | None:
        if self._selection.keeps_results or not self._earlier.changed_params:
            return None
        for index, there in sorted(self._matches.same.items()):
            used = used_params(self._earlier.tasks[there], self._earlier.changed_params)
            is_reader = there in self._earlier.readers
            if (used or is_reader) and self._step(index).action in ("reuse", "continue"):
                names = ", ".join(used or self._earlier.changed_params)
                use = f"uses {names}" if used else READS_CONTEXT.format(names)
                return stale_result(self._tasks[index].name, use, self._earlier.run)
        return None

    def _missing_checkpoints(self, steps: Sequence[Step]) -> Obstacle | None:
        if self._selection.keeps_checkpoints and not any(step.resumes for step in steps):
            return Obstacle(f"run {self._earlier.run} has no checkpoints to resume from")
        return None

    def _unknown_length(self, steps: Sequence[Step]) -> Obstacle | None:
        for name in newly_expanded(self._earlier.tasks, self._tasks):
            if steps[self._index[name]].action in ("reuse", "continue"):
                text = f"run {self._earlier.run} didn't record the length that expand() needs from"
                return Obstacle(f"{text} {name}", (name,))
        return None

    def _expired_input(self, steps: Sequence[Step]) -> Obstacle | None:
        if not any(each.lacks_result or each.lacks_files for each in self._outcomes):
            return None
        folders = {name for task in self._tasks for name in references_of(task).folders}
        needed = {
            index
            for index, each in enumerate(self._outcomes)
            if steps[index].action == "continue" and each.elements
            if each.lacks_result or (each.lacks_files and steps[index].name in folders)
        }
        needed |= self._expired_upstream()
        if not needed:
            return None
        names = tuple(self._tasks[index].name for index in sorted(needed))
        text = f"the output of {', '.join(names)} in run {self._earlier.run} has expired"
        return Obstacle(f"{text} because of `keep`", names)

    def _expired_upstream(self) -> set[int]:
        """Returns the tasks whose expired outputs the round needs, also to make others again."""
        needed, again, joined = set[int](), set(self._again), self._again
        while more := {up for each in joined for up in self._expired_inputs_of(each)} - again:
            needed |= more
            joined = self._rules.joining_round(more, again, self._ends, self._by_hand)
            again |= joined
        return needed

    def _expired_inputs_of(self, index: int) -> list[int]:
        used = references_of(self._tasks[index])
        results = [self._index[name] for name in used.outputs if name in self._index]
        folders = [self._index[name] for name in used.folders if name in self._index]
        return [
            *(up for up in results if self._outcomes[up].lacks_result),
            *(up for up in folders if self._outcomes[up].lacks_files),
        ]
