"""The tasks of a workflow by index, with edges in both directions. It is computed once per
version."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from copy import copy
from functools import cached_property

from grampus.domain.airflow.tasks import limit_claims, mapped_group_of, run_claim
from grampus.domain.datasets.latest import (
    has_latest,
    latest_of,
    with_plain_names,
    written_as_latest,
)
from grampus.domain.datasets.options import partly_written
from grampus.domain.definition.polling import poll_interval
from grampus.domain.definition.requirements import environment_key
from grampus.domain.flow.dataset_order import Usage, find_ancestors
from grampus.domain.flow.elements import (
    FIRST_ELEMENT,
    MAX_ELEMENTS,
    element_index,
    element_name,
    task_index,
)
from grampus.domain.flow.loop_params import find_loop_params
from grampus.domain.flow.rules import FlowRules, has_rules, needs_decision
from grampus.domain.resources.booking import is_booked
from grampus.domain.resources.needs import Needs, needs_of
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.secrets.secret import SecretNames
from grampus.domain.training.engines import for_helper
from grampus.domain.training.gangs import member_index
from grampus.domain.training.images import image_key
from grampus.domain.workflow import (
    Approve,
    Notebook,
    PoolClaim,
    Score,
    Serve,
    StartWorkflow,
    Task,
    Workflow,
    called_by,
)
from grampus.ledger.runs.events import EndpointNeeds


class Graph:
    """A workflow with the direct upstream and downstream tasks of each task, as task indexes in the
    order of declaration."""

    def __init__(
        self,
        workflow: Workflow,
        secret_names: Callable[[Task], SecretNames],
        needed_definitions: Callable[[Task], int],
        version: int = 0,
        used_outputs: Callable[[Task], Iterable[str]] = lambda task: (),
        uses_covered: Callable[[Workflow], bool] = lambda workflow: False,
    ) -> None:
        """`secret_names` is the function of `domain.secrets.secret_names`, and `needed_definitions`
        that of `domain.worker_task`. They read templates. They are arguments because pure modules
        import this class and must not import template code. So are the last two."""
        self.workflow = workflow
        self.version = version
        #: Unlike in `workflow`, the names of their datasets have no `@latest`.
        self.tasks: tuple[Task, ...] = workflow.tasks
        self.index = {task.name: i for i, task in enumerate(workflow.tasks)}
        #: Indexes of the tasks that need a decision of the leader before they continue.
        self.decided = frozenset(i for i, task in enumerate(workflow.tasks) if needs_decision(task))
        #: Indexes of the tasks that run once for each element of a list, or for each call.
        self.maps = tuple(
            i
            for i, task in enumerate(workflow.tasks)
            if task.map is not None or task.dynamic == "called"
        )
        self.is_airflow = any(task.airflow for task in workflow.tasks)
        self.is_dynamic = any(task.dynamic for task in workflow.tasks)
        self.has_datasets = any(task.reads or task.writes for task in workflow.tasks)
        if self.has_datasets and any(map(has_latest, workflow.tasks)):
            self.tasks = tuple(map(with_plain_names, workflow.tasks))
        #: Indexes of the tasks that only `StartBooked` starts, and of those with several members.
        self.booked = frozenset(i for i, task in enumerate(workflow.tasks) if is_booked(task))
        self.gangs = frozenset(i for i in self.booked if workflow.tasks[i].nodes > 1)
        #: The gangs that have an engine, each with the task as its helpers have it.
        self.helpers = {
            i: for_helper(workflow.tasks[i]) for i in self.gangs if workflow.tasks[i].engine
        }
        #: Indexes of the tasks that start a run of another workflow.
        self.starts = tuple(
            i for i, task in enumerate(workflow.tasks) if isinstance(task.action, StartWorkflow)
        )
        #: Indexes of the tasks that ask a person.
        self.approvals = tuple(
            i for i, task in enumerate(workflow.tasks) if isinstance(task.action, Approve)
        )
        #: Indexes of the tasks that have a cleanup task.
        self.cleaned = frozenset(self.index[t.cleanup] for t in workflow.tasks if t.cleanup)
        #: True if a run needs the rules of `domain.flow` from its start.
        self.is_ruled = (
            self.is_dynamic
            or self.is_airflow
            or bool(self.decided)
            or any(map(has_rules, workflow.tasks))
        )
        self.upstream: list[tuple[int, ...]]
        self.downstream: list[tuple[int, ...]]
        if self.is_ruled:
            self.upstream = [tuple(sorted(ups)) for ups in self.rules.upstream]
            self.downstream = [tuple(sorted(downs)) for downs in self.rules.downstream]
        else:
            self._read_plain_edges()
        #: For each task in a mapped group of an Airflow DAG, its upstream tasks in that group.
        self.group_upstream = {
            i: frozenset(up for up in self.upstream[i] if mapped_group_of(self.tasks[up]) == group)
            for i in self.maps
            if (group := mapped_group_of(self.tasks[i]))
        }
        #: Indexes of the tasks that execute a notebook with the Jupyter of their worker.
        self.notebooks = frozenset(
            i
            for i, task in enumerate(workflow.tasks)
            if isinstance(task.action, Notebook) and not task.requires
        )
        #: The workflows that it calls as functions.
        self.callees = called_by(workflow) if self.starts else []
        #: Indexes of the tasks that execute a note.
        self.notes = tuple(
            i
            for i, task in enumerate(workflow.tasks)
            if isinstance(task.action, Notebook) and task.action.path is not None
        )
        #: Indexes of the tasks that apply a model to files.
        self.models = tuple(
            i for i, task in enumerate(workflow.tasks) if isinstance(task.action, Score)
        )
        #: Indexes of the tasks that check a condition repeatedly until it is met.
        self.looking = frozenset(
            i for i, task in enumerate(workflow.tasks) if poll_interval(task) is not None
        )
        #: Names of the environments of tasks that use slots, by index.
        self._environments = {
            i: image_key(task.image, workflow.name, version)
            if task.image
            else environment_key(task.requires)
            for i, task in enumerate(workflow.tasks)
            if (task.requires or task.image) and task.endpoint is None
        }
        #: The key of `requires`, for each task that has packages or can get some from its model.
        self.package_lists = {
            i: environment_key(task.requires)
            for i, task in enumerate(workflow.tasks)
            if (task.requires or isinstance(task.action, Serve | Score)) and not task.image
        }
        self._secret_names = secret_names
        self._secrets: dict[int, SecretNames] = {}
        self._needed_definitions = needed_definitions
        self._definitions: dict[int, int] = {}
        self._used_outputs = used_outputs
        self._uses_covered = uses_covered
        self._inputs: dict[int, tuple[int, ...]] = {}
        self._needs = {i: needs_of(task) for i, task in enumerate(self.tasks) if is_booked(task)}
        #: Needs of each endpoint, by the index of its task.
        self.endpoints: dict[int, EndpointNeeds] = {
            i: EndpointNeeds(
                workflow.name if workflow.service else "",
                task.resources.memory,
                task.resources.cpu,
                task.endpoint.prefers,
                task.endpoint.leans_to,
            )
            for i, task in enumerate(workflow.tasks)
            if task.endpoint is not None
        }

    def _read_plain_edges(self) -> None:
        self.upstream = [tuple(self.index[name] for name in task.after) for task in self.tasks]
        downs: list[list[int]] = [[] for _ in self.tasks]
        for i, ups in enumerate(self.upstream):
            for up in ups:
                downs[up].append(i)
        self.downstream = [tuple(d) for d in downs]

    @cached_property
    def rules(self) -> FlowRules:
        """The rules for all tasks. Plain graphs need them only after a user has changed the state
        of a task."""
        return FlowRules(self.tasks)

    @cached_property
    def uses_covered(self) -> bool:
        """True if a template uses `tick.covered`."""
        return self._uses_covered(self.workflow)

    @cached_property
    def runs_alone(self) -> bool:
        """Two runs at once would both load from the same `tick.covered`."""
        has_ticks = any(each.event is None for each in schedules_of(self.workflow).values())
        return has_ticks and not self.workflow.airflow_rules and self.uses_covered

    @cached_property
    def can_read_covered(self) -> bool:
        """A sub-workflow can read that value without a template here."""
        return bool(self.starts) or self.uses_covered

    def with_rules(self, rules: FlowRules) -> Graph:
        """Returns a copy with the edges of `rules`."""
        graph = copy(self)
        graph.rules = rules
        graph.upstream = [tuple(sorted(ups)) for ups in rules.upstream]
        graph.downstream = [tuple(sorted(downs)) for downs in rules.downstream]
        return graph

    @cached_property
    def ancestors(self) -> list[int]:
        return find_ancestors(self.rules)

    @cached_property
    def usages(self) -> dict[int, Usage]:
        """The datasets of the tasks that have any, by index."""
        return {
            i: Usage(tuple(sorted(task.reads)), tuple(task.writes))
            for i, task in enumerate(self.tasks)
            if task.reads or task.writes
        }

    @cached_property
    def _partly_written(self) -> dict[int, list[str]]:
        return {index: partly_written(self.tasks[index]) for index in self.usages}

    def partly_written(self, index: int) -> list[str]:
        """Returns the datasets of which a task or element writes only the partitions it names."""
        return [] if self.is_helper(index) else self._partly_written.get(task_index(index), [])

    def wholly_written(self, index: int) -> list[str]:
        return sorted(self.task(index).writes.keys() - self.partly_written(index))

    def latest_of(self, index: int) -> set[str]:
        """Returns the datasets that a task or element names as `NAME@latest`."""
        return latest_of(self.workflow.tasks[task_index(index)])

    def written_as_latest(self, index: int) -> set[str]:
        return written_as_latest(self.workflow.tasks[task_index(index)])

    @cached_property
    def loop_params(self) -> dict[int, bytes]:
        """The arguments that set a task apart from other calls of its function, as JSON."""
        return find_loop_params(self.tasks)

    def task(self, index: int) -> Task:
        """Returns the task with this index. The index of an element of a `map` gives the task of
        the `map`."""
        if index < FIRST_ELEMENT:
            return self.tasks[index]
        index = task_index(index)
        return self.helpers.get(index) or self.tasks[index]

    def needs_of(self, index: int) -> Needs | None:
        """Returns what a booked task, or an element or member of it, needs; None for others."""
        return self._needs.get(task_index(index)) if self._needs else None

    def is_looking(self, index: int) -> bool:
        """Returns True if a task, or an element of a `map`, checks a condition repeatedly."""
        return task_index(index) in self.looking if self.looking else False

    def is_member(self, index: int) -> bool:
        """Returns True for the members of a gang, except member 0, which has the task's index."""
        return index >= FIRST_ELEMENT and task_index(index) in self.gangs

    def is_helper(self, index: int) -> bool:
        """Returns True for the members that only run the executors of an engine."""
        return index >= FIRST_ELEMENT and task_index(index) in self.helpers

    def run_claims(self, run: str, index: int) -> tuple[PoolClaim, ...]:
        """Returns what an attempt holds under the limits of an Airflow DAG. Only the scheduler
        counts these places."""
        if not self.is_airflow:
            return ()
        own = limit_claims(self.workflow.name, run, self.task(index))
        limit = self.workflow.max_active_tasks
        if limit is None or (len(self.tasks) <= limit and not self.maps):
            return own
        return (run_claim(run, limit), *own)

    def datasets_of(self, index: int) -> tuple[str, ...]:
        """Returns the datasets that a task reads or writes."""
        if not self.has_datasets:
            return ()
        return tuple(sorted({*self.task(index).reads, *self.task(index).writes}))

    def group_downstream(self, index: int) -> list[int]:
        """Returns the tasks that directly follow a task in its mapped group."""
        inside = self.group_upstream
        return [down for down in self.downstream[index] if index in inside.get(down, ())]

    def label(self, index: int) -> str:
        """Returns the name of a task, or of an element such as `load.17`."""
        if index < FIRST_ELEMENT:
            return self.tasks[index].name
        return element_name(self.task(index).name, index)

    def find(self, name: str) -> int | None:
        """Returns the index of a task or of an element, or None if there is no such task."""
        task, dot, number = name.partition(".")
        index = self.index.get(task)
        if index is None or not dot:
            return index
        if index in self.gangs and number.isdecimal() and int(number) < self.tasks[index].nodes:
            return member_index(index, int(number))
        is_element = index in self.maps and number.isdecimal() and int(number) < MAX_ELEMENTS
        return element_index(index, int(number)) if is_element else None

    def environment_of(self, index: int, run: str) -> str:
        """Returns the name of the environment that a task needs, or "".

        For a task that applies a model, the name also depends on the run and the model, because
        each run keeps its own version of the model."""
        index = task_index(index)
        action = self.tasks[index].action
        if isinstance(action, Score):
            return environment_key((run, action.model, *self.tasks[index].requires))
        return self._environments.get(index, "")

    def secrets_of(self, index: int) -> SecretNames:
        """Returns the secrets and fields of connections that a task uses."""
        index = task_index(index)
        known = self._secrets.get(index)
        if known is None:
            known = self._secrets[index] = self._secret_names(self.tasks[index])
        return known

    def definitions_of(self, index: int) -> int:
        """Returns the apply version whose definitions the worker of a task must know; 0 if any
        worker is suitable."""
        index = task_index(index)
        known = self._definitions.get(index)
        if known is None:
            known = self._definitions[index] = self._needed_definitions(self.tasks[index])
        return known

    def inputs_of(self, index: int) -> tuple[int, ...]:
        """Returns the tasks whose outputs a task uses."""
        index = task_index(index)
        if index not in self._inputs:
            names = self._used_outputs(self.tasks[index]) if self.upstream[index] else ()
            self._inputs[index] = tuple(self.index[name] for name in names if name in self.index)
        return self._inputs[index]

    def all_downstream(self, roots: Iterable[int]) -> list[int]:
        """Returns the tasks that depend on any of `roots`, directly or not, without the roots, in
        ascending order."""
        seen: dict[int, None] = {}
        stack = list(roots)
        while stack:
            for down in self.downstream[stack.pop()]:
                if down not in seen:
                    seen[down] = None
                    stack.append(down)
        return sorted(seen)
