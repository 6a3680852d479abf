"""Records the graph of a workflow function while the function runs: calls of tasks become nodes.

The function runs once, with references for its params, and no task runs. Problems are collected
with the line of the user's call, and the trace continues where it can. A problem that may only be a
consequence of an earlier one is dropped.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterable, Mapping
from contextvars import ContextVar
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from grampus.domain.datasets.options import DATASET_OPTIONS, with_normal_folders
from grampus.domain.graph import templated_fields
from grampus.domain.scalars.json_value import json_fault
from grampus.domain.templates.template import escape, references_in, texts_in
from grampus.domain.templates.value_text import without_numpy
from grampus.domain.validation.size import TASKS_LIMIT, too_many_tasks
from grampus.domain.values.later_use import LaterUse
from grampus.domain.workflow import Action, Python, Task, Workflow
from grampus.errors import Problem
from grampus.sdk.tracing.conditions import Group, read_after
from grampus.sdk.tracing.field_reader import OPTIONS, FieldReader, read_retry, task_fields
from grampus.sdk.tracing.lists import as_list
from grampus.sdk.tracing.marked_templates import is_marked
from grampus.sdk.tracing.recording import Place as Place
from grampus.sdk.tracing.refs import (
    UNKNOWN,
    Branch,
    Choice,
    Computed,
    Condition,
    Output,
    Reference,
    TraceError,
    Unknown,
    expression_of,
    owner_of,
    task_of,
    tasks_of,
    tree_of,
)
from grampus.system.text_files import display_path as display_path  # Others import it from here.
from grampus.tasks.signatures.arguments import as_json

if TYPE_CHECKING:
    from grampus.sdk.changes.shared_state import SharedState
    from grampus.sdk.tracing.frozen_values.watching import GraphEffects

#: Maximum number of times that the function may use unknown values wrongly, or branch on them. A
#: loop whose condition is unknown might never end otherwise.
_MISUSE_LIMIT = 1000
#: Finds calls and `name=` in the source of a function: the names that its tasks may have.
_DECLARED = re.compile(r"""\b(\w+)\s*\(|\bname\s*=\s*f?["'](\w+)""")
_MISSING = re.compile(r"unknown task `(\w+?)(?:_\d+)?`")
#: The folders of the sdk, and of the checks that it shares with tasks.
_SDK = (str(Path(__file__).parents[1]), str(Path(__file__).parents[2] / "tasks" / "changes"))
_current: ContextVar[Trace | None] = ContextVar("grampus_trace", default=None)
#: Matches a template for a value of the run, also by its name in Airflow.
_RUN_TEMPLATE = re.compile(r"\{\{ ?(ds|ds_nodash|(tick|params)\.[\w.]{1,80}) ?\}\}")
#: What is wrong with calling a task in each kind of block.
_BLOCKS = {
    "try": "`try` can't catch this task's failure, because the task runs later. Handle the error"
    " inside the task, or write fallback.options(after=failed(result))(...)",
    "finally": "a task in `finally` wouldn't wait for the tasks in `try`. Remove the `try`, and"
    " write drop.options(cleanup=result)(...)",
    "with": "this task runs after the `with` block has ended. Move the `with` statement into the"
    " task",
}


def current_trace() -> Trace | None:
    """Returns the trace of the workflow function that is running, or None outside of one."""
    return _current.get()


def caller_location() -> Place:
    """Returns file and line of the innermost frame that is not part of the sdk."""
    frame = sys._getframe(1)
    while frame is not None and frame.f_code.co_filename.startswith(_SDK):
        frame = frame.f_back  # type: ignore[assignment]
    return (display_path(frame.f_code.co_filename), frame.f_lineno) if frame else (None, None)


class Traced(Struct, frozen=True):
    """The workflow that a function declares, with the problems that were found in it."""

    #: In its canonical form, without a bundle.
    workflow: Workflow
    #: The functions of the Python tasks, and of workflows that tasks start, by task name.
    functions: dict[str, Callable[..., Any]]
    problems: tuple[Problem, ...]
    #: Patterns of further files that belong to the workflow.
    include: tuple[str, ...]
    #: File and line where each field was declared, by field path.
    places: Mapping[str, Place] = {}
    #: Number of replicas of a service; None if it is not declared.
    replicas: int | None = None
    #: Warnings: things that are probably a mistake.
    notes: tuple[Problem, ...] = ()


class Trace:
    """Records the graph of one run of a workflow function. Use it as a context manager."""

    def __init__(self, folder: Path, hooks: ModuleType, effects: GraphEffects) -> None:
        """`folder` is that of the file that declares the workflow. Rewritten code calls `hooks`."""
        # Tasks import this module, too, and shouldn't pay for what only tracing needs.
        from grampus.sdk.tracing.added_tasks import AddedTasks
        from grampus.sdk.tracing.read_order import ReadOrder
        from grampus.sdk.tracing.rewriting.observer import Observer

        self.read_order = ReadOrder()
        self.observer = Observer(hooks, folder)
        self.effects = effects
        self.added = AddedTasks(self)
        #: What `repr` has returned for placeholders. No task may get such a text.
        self.reprs: set[str] = set()
        #: Params whose defaults have no JSON form. They always travel in expressions.
        self.typed_params: set[str] = set()
        #: The `kinds` of `dataset_keys.param_template`.
        self.name_params: dict[str, type] = {}
        #: Params without an annotation, to which a calling workflow can pass anything.
        self.untyped_params: set[str] = set()
        #: The params whose types have answered `is` or `isinstance`, so `when` may get a bool.
        self.settled_tests: set[str] = set()
        #: The templates of conditions that an added task evaluates, by task. Only for validation.
        self.conditions: dict[str, str] = {}
        #: The left operand and the result of the latest operator, to check a `+=`.
        self.last_operation: list[Any] = []
        #: The params and outputs that a `+=` may have changed. Their expressions check for that.
        self.updated_roots: set[str] = set()
        #: `Workflow.later_uses`
        self.later_uses: dict[str, list[LaterUse]] = {}
        self.shared_state: SharedState | None = None
        #: Where the user has called the library that is running with a placeholder.
        self.library_call: Place | None = None
        #: The latest call of a library that raised an exception when it got a placeholder.
        self.failed_call: Problem | None = None
        self._folder = folder
        self.reader = FieldReader()
        #: Names of the tasks that have the option `requires`.
        self.with_requires: set[str] = set()
        #: Names of the tasks that have the option `reuse`.
        self.with_reuse: set[str] = set()
        self.tasks: list[Task] = []
        #: The functions of the Python tasks, by task name.
        self.functions: dict[str, Callable[..., Any]] = {}
        #: True if the function has used a value that does not exist yet. From there on, the graph
        #: may differ from the intended one.
        self.unsure = False
        #: True if the function has declared more tasks than a workflow can have.
        self.is_full = False
        #: The messages about Python that a graph can't express.
        self.graph_limits: set[str] = set()
        self._misuses = 0
        #: The latest guess for each condition with an unknown value.
        self._guesses: dict[Place, bool] = {}
        self._names: set[str] = set()
        #: The highest number that was appended to each name.
        self._counts: dict[str, int] = {}
        #: Names of the tasks in `tasks`.
        self._added: set[str] = set()
        #: Tasks with options that have no effect without a call, until they are called: by id, with
        #: the line that created them.
        self._uncalled: dict[int, tuple[object, Place]] = {}
        self._token: Any = None

    def __enter__(self) -> Trace:
        self._token = _current.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        _current.reset(self._token)

    def add_problem(
        self, field: str | None, message: str, found: object = None, allowed: str | None = None
    ) -> Problem:
        """Adds a problem at the line of the user's call, and returns it."""
        file, line = caller_location()
        text = None if found is None else repr(found)[:80]
        problem = Problem(message, file, line, field, text, allowed)
        self.reader.add(problem)
        return problem

    def place(self) -> Place:
        return caller_location()

    def problem_here(self, message: str) -> Problem:
        return Problem(message, *caller_location())

    def warn(self, message: str) -> None:
        """Adds a warning at the user's line, once."""
        if (note := self.problem_here(message)) not in self.reader.notes:
            self.reader.notes.append(note)

    def refuse(self, message: str) -> None:
        """Adds a problem for code that would behave differently in a graph than in plain Python."""
        self.graph_limits.add(message)
        self.add_problem(None, message)

    def record(self, operation: str, *operands: object) -> Reference:
        """Returns the placeholder for the result of an operation of `tasks.expressions`."""
        from grampus.sdk.tracing.recorder import record

        if current_trace() is not self:
            self.on_misuse("this placeholder belongs to another workflow, or to an earlier load")
        if operation not in ("is_", "isinstance", "not_"):
            for keyword in sorted(self.observer.open_blocks() - {"finally"}):
                text = f"`{keyword}` has no effect on this expression, which is computed in the run"
                self.refuse(f"{text}. Move both into a task")
        return record(self, operation, *operands)

    def on_taken(self, value: Reference, sources: Iterable[Reference]) -> None:
        """Notes that `value` is a part of `sources`, or is computed from them."""
        self.read_order.on_taken(value, sources)

    def tree_for(self, name: str, *operands: object) -> list[Any]:
        """Returns the expression for an operation, without recording it. Raises ValueError."""
        from grampus.sdk.tracing.constants import operation

        return operation(name, *operands)

    def compares_as_json(self, left: Reference, right: object) -> bool:
        """Returns True if a comparison of these values can be a template."""
        from grampus.sdk.tracing.comparisons import compares_as_json

        return compares_as_json(left, right)

    def needs_python(self, operator: str, *operands: object) -> bool:
        """Returns True if a task has to evaluate a condition, although it has a template."""
        from grampus.sdk.tracing.comparisons import needs_python

        return needs_python(operator, *operands)

    def _check_call(self, task: Task) -> None:
        for keyword in sorted(self.observer.open_blocks()):
            if keyword != "finally" or not (task.cleanup or task.ended):
                self.refuse(_BLOCKS[keyword])
        for part in templated_fields(task) if self.reprs else ():
            if any(shown in text for text in texts_in(part.value) for shown in self.reprs):
                text = "contains the repr() of a placeholder. Format the value in a task"
                self.add_problem(f"tasks.{task.name}.{part.field}", text)

    def expect_call(self, task: object) -> None:
        """Notes that `task` has to be called: `drop.options(cleanup=cluster)()`."""
        self._uncalled[id(task)] = task, caller_location()

    def on_called(self, task: object) -> None:
        self._uncalled.pop(id(task), None)

    def report_uncalled(self) -> None:
        """Adds a problem for each task that was never called. Otherwise it would be missing in the
        graph without a message."""
        for task, (file, line) in self._uncalled.values():
            name = getattr(task, "__name__", "task")
            text = (
                f"{name}.options(...) adds no task: call what it returns, {name}.options(...)(...)"
            )
            self.reader.problems.append(Problem(text, file, line))

    def on_misuse(self, message: str) -> None:
        """Handles the use of a reference as a value. Adds a problem, and raises TraceError where
        the function cannot continue: after its trace, or after too many misuses."""
        problem = Problem(message, *(self.library_call or caller_location()))
        self.reader.add(problem)
        self.unsure = True
        self.graph_limits.add(message)
        self._misuses += 1
        if current_trace() is not self or self._misuses > _MISUSE_LIMIT:
            raise TraceError(problem)

    def guess_branch(self) -> bool:
        """Returns a truth value for a condition that is unknown: True and False alternately for
        each line, so that both branches run and loops end."""
        place = caller_location()
        self._guesses[place] = not self._guesses.get(place, False)
        self._misuses += 1
        if self._misuses > _MISUSE_LIMIT:
            raise TraceError(self.reader.problems[-1])
        return self._guesses[place]

    def drop_consequences(self, problems: Iterable[Problem], source: str) -> list[Problem]:
        """Returns `problems` without those that the use of an unknown value may have caused.

        `source`: text of the function. It names tasks that may be missing because their branch did
        not run."""
        found = _DECLARED.findall(source) if self.unsure else []
        declared = {name for names in found for name in names if name}
        return [problem for problem in problems if not self._is_consequence(problem, declared)]

    def _is_consequence(self, problem: Problem, declared: set[str]) -> bool:
        if not self.unsure:
            return False
        missing = _MISSING.match(problem.message)
        return UNKNOWN in str(problem) or (missing is not None and missing[1] in declared)

    def claim_name(self, base: str, explicit: bool) -> str:
        """Returns the name of the next task: `base`, or `base_2`, `base_3`, ... if that is taken.
        An `explicit` name, which the user chose for one call, is not changed: a second task with it
        is a problem. Raises TraceError for a task beyond the limit."""
        if len(self._names) >= TASKS_LIMIT:
            self.is_full = True
            many = too_many_tasks()
            raise TraceError(self.add_problem(many.field, many.message, allowed=many.allowed))
        name = base
        while not explicit and name in self._names:
            # Names never become free again, so the search continues where the last one ended.
            self._counts[base] = self._counts.get(base, 1) + 1
            name = f"{base}_{self._counts[base]}"
        if name in self._names:
            self.add_problem(f"tasks.{name}", "another task has this name already")
        self._names.add(name)
        self.reader.places.setdefault(f"tasks.{name}", caller_location())
        return name

    def add_task(
        self,
        name: str,
        action: Action,
        options: Mapping[str, Any],
        function: Callable[..., Any] | None = None,
    ) -> Output:
        """Adds a task to the graph, and returns the reference to its output.

        `options`: as the user wrote them. `function`: that of a Python task."""
        field = f"tasks.{name}"
        raw = {key: value for key, value in options.items() if value is not None}
        retry, after, python, requires, cleanup = (
            raw.pop(key, None) for key in ("retry", "after", "python", "requires", "cleanup")
        )
        if "map" in raw:
            items = self.as_list(raw["map"], f"{field}.map")
            # A function gets dates, paths and the like only if its annotation restores them.
            items = items if isinstance(action, Python) else as_json(items)
            if isinstance(items, Computed):
                items = self.record("list", items)
            raw["map"] = self.encode(items, f"{field}.map", function is None)
        if self._is_python_condition(raw.get("when"), is_cleanup=cleanup is not None):
            self.conditions[name] = self.template_of(raw["when"], f"{field}.when")
        if name in self.conditions or isinstance(raw.get("when"), Computed):
            raw["when"] = self.record("bool", raw.get("when"))
        elif isinstance(raw.get("when"), bool) and self.settled_tests:
            raw["when"] = "{{ true }}" if raw["when"] else "{{ false }}"
        if isinstance(raw.get("when"), Reference):
            raw["when"] = self.template_of(raw["when"], f"{field}.when")
        if isinstance(raw.get("env"), Mapping):
            raw["env"] = {
                key: self.template_of(value, f"{field}.env.{key}")
                if isinstance(value, Reference)
                else value
                for key, value in raw["env"].items()
            }
        for option in DATASET_OPTIONS:
            if isinstance(raw.get(option), Mapping):
                raw[option] = self._with_partitions(raw[option], f"{field}.{option}")
        done = self.reader.read_fields(raw, field, OPTIONS)
        if retry is not None:
            raw_retry = retry.fields() if hasattr(retry, "fields") else retry
            done["retry"] = read_retry(self.reader, raw_retry, f"{field}.retry")
        if "reuse" in done:
            self.with_reuse.add(name)
        if python is not None:
            done["python"] = str(python)
        if requires is not None:
            from grampus.sdk.tracing.requirements import read_requires

            done["requires"] = read_requires(
                self.reader, requires, f"{field}.requires", self._folder
            )
            self.with_requires.add(name)
        done["cleanup"] = self._cleaned(cleanup, field)
        done |= self._after(after, field)
        task = with_normal_folders(Task(name=name, action=action, **task_fields(done)))
        self._check_call(task)
        self.added.before(task, options)
        if name not in self._added:
            self._added.add(name)
            self.tasks.append(task)
            if function is not None:
                self.functions[name] = function
        return Output(self, f"tasks.{name}.output")

    def _with_partitions(self, datasets: Mapping[Any, Any], field: str) -> dict[Any, Any]:
        from grampus.sdk.tracing.dataset_keys import param_template, with_templates

        def template_of(value: Reference) -> str:
            return param_template(value, self.name_params) or self.template_of(value, field)

        return with_templates(datasets, template_of)

    def _is_python_condition(self, when: object, *, is_cleanup: bool) -> bool:
        """Returns True if a task has to evaluate `when`, although it has a template."""
        if isinstance(when, Condition):
            return when.needs_python
        if is_cleanup or not isinstance(when, Reference) or isinstance(when, Computed | Unknown):
            return False
        return self.needs_python("bool", when)

    def _after(self, after: object, field: str) -> dict[str, tuple[Any, ...]]:
        """Returns the fields of `Task` for the option `after`: one or a list of tasks, or what
        `either`, `failed` and `ended` return."""
        if after is None:
            return {}
        found: list[object] = []
        for item in _awaited(after):
            if isinstance(item, Branch) and owner_of(item) is self:
                found.append({"either": list(tasks_of(item))})
            elif isinstance(item, Output) and owner_of(item) is self:
                found.append(task_of(item))
            elif isinstance(item, Computed) and _is_unpacked(item):
                found += references_in(tree_of(item)).outputs
            elif isinstance(item, Group):
                found.append({item.word: list(item.names)})
            elif isinstance(item, str):
                found.append(item)
            elif not isinstance(item, Unknown):
                allowed = "what tasks of this workflow returned, or names of tasks"
                self.add_problem(f"{field}.after", "cannot be waited for", item, allowed)
        return read_after(self.reader, found, f"{field}.after")

    def _cleaned(self, cleanup: object, field: str) -> str | None:
        """Returns the name of the task in the option `cleanup`."""
        if isinstance(cleanup, Output) and not isinstance(cleanup, Branch):
            if owner_of(cleanup) is self:
                return task_of(cleanup)
        elif isinstance(cleanup, str):
            return cleanup
        if cleanup is not None and not isinstance(cleanup, Unknown):
            allowed = "what one task of this workflow returned, or its name"
            self.add_problem(f"{field}.cleanup", "cannot be cleaned up", cleanup, allowed)
        return None

    def as_list(self, items: object, field: str | None = None) -> object:
        """Returns the value of `map`: a list or a reference (`lists.as_list`)."""
        try:
            return as_list(items)
        except ValueError as error:
            self.add_problem(field, str(error))
            return []

    def template_of(self, value: Reference, field: str) -> str:
        """Returns the template `{{ ... }}` that stands for a reference."""
        if isinstance(value, Unknown):
            return UNKNOWN
        if isinstance(value, Computed):
            return self._computed_template(value, field)
        self.check_owner(value, field)
        return f"{{{{ {expression_of(value)} }}}}"

    def _computed_template(self, value: Computed, field: str) -> str:
        from grampus.sdk.tracing.recorder import located

        if field.endswith(".sql.statement"):
            self.on_misuse(
                "a value of the run can't be formatted into SQL, because it could inject code. Bind"
                ' it instead: sql(..., "... WHERE day = :day", params={"day": day})'
            )
            return UNKNOWN
        if any(text.startswith("{% raw %}") for text in texts_in(tree_of(value))):
            text = "a computed value can't contain a {{ template }}. Write all of it as a template"
            self.add_problem(field, text)
        return self.added.compute(located(self, value, field), field)

    def check_owner(self, value: Reference, field: str) -> None:
        self.read_order.on_used(value, field.split(".")[1] if field.startswith("tasks.") else "")
        if owner_of(value) is not self:
            self.add_problem(
                field,
                "this reference belongs to another workflow, or to an earlier load of this one",
            )

    def encode(self, value: Any, field: str, templates: bool = False) -> Any:
        """Returns `value` as a JSON value in which templates stand for references.

        `templates`: texts of the user are templates, too. Otherwise their braces are escaped."""
        if isinstance(value, Condition | Group):
            what = "a condition" if isinstance(value, Condition) else f"{value.word}()"
            option = "when" if isinstance(value, Condition) else "after"
            self.add_problem(field, f"{what} is not a value: it is for the option `{option}`")
            return None
        if isinstance(value, Reference):
            return self.template_of(value, field)
        value = without_numpy(value)
        match value:
            case str():
                if fault := json_fault(value):
                    self.add_problem(field, fault)
                templates = templates or is_marked(value)
                if not templates and (found := _RUN_TEMPLATE.search(value)):
                    self.warn(
                        f"{found[0]} is passed literally, because arguments of Python tasks are not"
                        " templates. To fill it in, wrap the whole text in grampus.template()"
                    )
                return value if templates else escape(str.__str__(value))
            case list() | tuple():
                return [
                    self.encode(item, f"{field}[{index}]", templates)
                    for index, item in enumerate(value)
                ]
            case dict():
                return {
                    self._key(key, field): self.encode(item, f"{field}.{key!s}", templates)
                    for key, item in value.items()
                }
        if fault := json_fault(value):
            advice = (
                "pass a JSON-serializable value (a path as text, a date as its isoformat()), or"
                " let "
            )
            self.add_problem(field, f"{fault}: {advice}a task make it and pass that task's output")
            return None
        return value

    def _key(self, key: object, field: str) -> str:
        if not isinstance(key, str):
            self.add_problem(field, f"the key {key!r} is not text: JSON has no other keys")
        elif is_marked(key):
            self.add_problem(field, "a template() can't be a key: pass it as a value")
        return str(key)


def _awaited(after: object) -> list[object]:
    """A script runs its tasks in order, whichever side of `[previous] if previous else []` it
    takes. So a task waits for both."""
    if isinstance(after, Choice):
        return [item for side in after._branches if side is not None for item in _awaited(side)]
    return list(after) if isinstance(after, list | tuple) else [after]


def _is_unpacked(value: Computed) -> bool:
    """Returns True for a part of one task's result, as in `train, test = split()`."""
    match tree_of(value):
        case ["getitem", ["unpack", ["value", str(template)], _], _]:
            return template.startswith("{{ tasks.")
    return False
