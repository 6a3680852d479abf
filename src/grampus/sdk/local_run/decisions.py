"""Makes in this process the decisions about tasks that the leader makes in a cluster: evaluates
their conditions, and the lists of tasks with `map`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec

from grampus.domain.datasets.options import partition_templates, uses_of
from grampus.domain.datasets.selectors import Selectors, depends_on_item, render_selectors
from grampus.domain.flow.conditions import (
    Condition,
    Scope,
    evaluate_condition,
    evaluate_list,
)
from grampus.domain.flow.elements import PARAM_INPUT
from grampus.domain.flow.outline import OutlineReader
from grampus.domain.flow.partitions import name_partitions
from grampus.domain.flow.rules import runs_on_worker
from grampus.domain.run import TaskState
from grampus.domain.scalars.database_values import decode_marked
from grampus.domain.schedules.window import Window
from grampus.domain.templates.references import ITEM, References
from grampus.domain.templates.template import references_in
from grampus.domain.workflow import StartWorkflow, Task, Workflow
from grampus.sdk.dynamic.call_items import encode_item, first_argument
from grampus.sdk.local_run.results import LocalParts
from grampus.tasks.failure import TaskFailure
from grampus.tasks.values.encoding import encode_plain, readable_part, without_view


class LocalDecisions:
    """The decisions of one run. Expressions see outputs as JSON, as on a server."""

    def __init__(
        self,
        workflow: Workflow,
        run: str,
        params: dict[str, Any],
        window: Window,
        states: dict[str, TaskState],
        outputs: dict[str, Any],
    ) -> None:
        """`states` and `outputs` are those of the tasks that have ended, and change later."""
        self._workflow = workflow
        self._run = run
        self._params = params
        self._window = window
        self._states = states
        self._outputs = outputs
        #: What tasks and elements have made although they did not succeed, by name.
        self.partials: dict[str, Any] = {}
        #: The arguments that the run's caller has passed, by the names of their inputs.
        self.passed: dict[str, Any] = {}

    def passed_for(self, used: References) -> dict[str, Any]:
        names = {name + PARAM_INPUT for name in used.params}
        return {name: x for name, x in self.passed.items() if used.all_params or name in names}

    def outputs_for(self, task: Task) -> dict[str, Any]:
        """Returns the outputs that the templates of a task see: a cleanup gets the partial one."""
        if task.cleanup is None or task.cleanup not in self.partials:
            return self._outputs
        return {**self._outputs, task.cleanup: self.partials[task.cleanup]}

    def ask(self, task: Task) -> Condition:
        """Returns the result of the condition of a task."""
        assert task.when is not None
        try:
            return evaluate_condition(task.when, self._scope(task, task.when, LocalParts()))
        except TaskFailure as error:
            return Condition("fail", f"when: {error}")

    def list_items(self, task: Task) -> list[Any]:
        """Returns the elements for which a task runs. Raises TaskFailure."""
        parts = LocalParts()
        typed = runs_on_worker(task) or (
            isinstance(task.action, StartWorkflow) and task.action.call
        )
        found = evaluate_list(task.map, self._scope(task, task.map, parts), typed, batch=task.batch)
        if found.items is None:
            raise TaskFailure(f"{task.name}: {found.reason}")
        items = [parts.load(item) for item in found.items] if found.pickled else found.items
        return items if task.batch is None else [item for _, some in items for item in some]

    def name_partitions(self, task: Task) -> dict[str, Selectors]:
        """Returns the selectors by the name of the task, and of each element that has others.
        Raises TaskFailure."""
        if not (templates := partition_templates(task)):
            return {}
        found = name_partitions(task, self._scope(task, [task.map, templates], LocalParts()))
        if found.error:
            raise TaskFailure(f"{task.name}: {found.error}")
        shared, *own = (msgspec.json.decode(row, type=Selectors) for row in found.rows)
        return {task.name: shared} | {f"{task.name}.{n}": shared | x for n, x in enumerate(own)}

    def name_for_call(
        self, task: Task, function: Callable[..., Any], load_arguments: Callable[[], Any]
    ) -> Selectors:
        """Like `name_partitions`, for a call of a dynamic workflow."""
        scope = self._scope(task, partition_templates(task), LocalParts()).values(OutlineReader())
        try:
            if any(map(depends_on_item, uses_of(task))):
                item = encode_item(first_argument(function, *load_arguments()))
                scope = {**scope, ITEM: msgspec.json.decode(item)}
            return render_selectors(task, scope)
        except ValueError as error:
            raise TaskFailure(f"{task.name}: {error}") from None

    def _scope(self, task: Task, value: object, parts: LocalParts) -> Scope:
        """Returns the values that the expressions in `value` can use. Raises TaskFailure."""
        outputs, outlined, known = {}, [], self.outputs_for(task) | self.passed
        used = references_in(value)
        for name in (*used.outputs, *self.passed_for(used)):
            if name in known:
                output = without_view(known[name])
                plain = encode_plain(output)
                outputs[name] = decode_marked(
                    readable_part(name, *plain) if plain else parts.outline(output)
                )
                outlined += [] if plain else [name]
        states = {name: str(state) for name, state in self._states.items()}
        window = self._window
        return Scope(
            self._run, self._workflow.name, 0, self._params, window.end, window.tz, states,
            outputs, window.start, tuple(outlined), tick_covered=window.begin,
        )  # fmt: skip
