"""Works out when each task of a workflow runs.

In DolphinScheduler, a task is skipped if a SWITCH or CONDITIONS task has not chosen it, or if all
of its upstream tasks were skipped. A task may fail if a CONDITIONS task follows it.
"""

from __future__ import annotations

from functools import reduce
from graphlib import CycleError, TopologicalSorter
from operator import and_, or_
from typing import Any

from grampus.domain.validation.size import TASKS_LIMIT
from grampus.importers.dolphinscheduler.export import Export, TaskDefinition
from grampus.importers.draft import Names, Unconvertible

BRANCHING = ("SWITCH", "CONDITIONS")


class Graph:
    """The tasks of one workflow, by their codes."""

    def __init__(self, export: Export) -> None:
        """Raises Unconvertible."""
        self.tasks = {task.code: task for task in export.task_definition_list}
        if len(self.tasks) > TASKS_LIMIT:
            raise Unconvertible(
                f"it has {len(self.tasks):,} tasks, and the limit is {TASKS_LIMIT:,}: split it"
            )
        self.unique = Names()
        self.names = {
            code: self.unique.add(task.name, f"task_{code}") for code, task in self.tasks.items()
        }
        self.upstream: dict[int, list[int]] = {code: [] for code in self.tasks}
        self.downstream: dict[int, list[int]] = {code: [] for code in self.tasks}
        relations = export.workflow_task_relation_list
        for before, code in dict.fromkeys((r.pre_task_code, r.post_task_code) for r in relations):
            if unknown := {before or code, code} - self.tasks.keys():
                raise Unconvertible(f"a dependency names the task {min(unknown)}, which is missing")
            if before:
                self.upstream[code].append(before)
                self.downstream[before].append(code)
        try:
            self.order = list(TopologicalSorter(self.upstream).static_order())
        except CycleError as error:
            names = ", ".join(self.names[code] for code in error.args[1][1:])
            raise Unconvertible(f"these tasks depend on each other: {names}") from None
        #: Sets of ancestors are integers with a bit for each task, so long chains fit in memory.
        self._bits = {code: 1 << number for number, code in enumerate(self.order)}
        self._ancestors: dict[int, int] = {}
        #: A cache of the tasks that set a parameter, by its name.
        self.setters: dict[str, list[TaskDefinition]] = {}
        #: The branches of which one must be chosen for the task to run; empty if it always runs.
        self._branches: dict[int, frozenset[int]] = {}
        #: The ancestors that have run whenever the task runs.
        self._certain: dict[int, int] = {}
        for code in self.order:
            self._place(code)

    def _place(self, code: int) -> None:
        upstream = self.upstream[code]
        self._ancestors[code] = reduce(
            or_, (self._bits[up] | self._ancestors[up] for up in upstream), 0
        )
        branches = [self._branches[up] for up in upstream]
        if any(self.is_active(up, *BRANCHING) for up in upstream):
            self._branches[code] = frozenset({code})
        else:
            self._branches[code] = frozenset().union(*branches) if all(branches) else frozenset()
        paths = [self._bits[up] | self._certain[up] for up in upstream] or [0]
        self._certain[code] = reduce(and_ if self._joins(code) else or_, paths)

    def _joins(self, code: int) -> bool:
        """Returns True if some of the upstream tasks can be skipped while others run."""
        return len({self._branches[up] for up in self.upstream[code]}) > 1

    def is_active(self, code: int, *kinds: str) -> bool:
        """Returns True if the task has one of these types, and is not switched off."""
        return self.tasks[code].task_type in kinds and self.tasks[code].flag == "YES"

    def is_ancestor(self, ancestor: int, code: int) -> bool:
        return bool(self._bits.get(ancestor, 0) & self._ancestors[code])

    def has_run(self, ancestor: int, code: int) -> bool:
        """Returns True if `ancestor` cannot have been skipped when the task runs."""
        always = self.is_ancestor(ancestor, code) and not self._branches[ancestor]
        return always or bool(self._bits.get(ancestor, 0) & self._certain[code])

    def edges(self, task: TaskDefinition) -> dict[str, Any]:
        """Returns the field `after`. Raises Unconvertible."""
        names = [self.names[up] for up in self.upstream[task.code]]
        if len(names) > 1 and any(
            self.is_active(up, *BRANCHING) for up in self.upstream[task.code]
        ):
            raise Unconvertible(
                "it begins a branch and has other upstream tasks, which releases of"
                " DolphinScheduler treat differently: write its `after` and `when` yourself"
            )
        if not self._joins(task.code):
            return {"after": names} if names else {}
        if self.is_active(task.code, "CONDITIONS"):
            raise Unconvertible("it checks tasks of different branches: use `after: {ended: […]}`")
        return {"after": {"either": names}}

    def may_fail(self, task: TaskDefinition) -> bool:
        """Returns True if a failure of the task does not fail the run. Raises Unconvertible."""
        checks = {self.is_active(down, "CONDITIONS") for down in self.downstream[task.code]}
        if True in checks and (False in checks or task.task_type in ("DEPENDENT", *BRANCHING)):
            what = "other tasks also follow it" if False in checks else f"it is a {task.task_type}"
            raise Unconvertible(
                f"a CONDITIONS task checks it, but {what}: use `after: {{failed: NAME}}`"
            )
        return True in checks
