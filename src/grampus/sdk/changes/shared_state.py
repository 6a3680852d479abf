"""Finds where the calls of a workflow function rely on sharing its process.

Tracing and the driver of a dynamic run both report each call here, in program order. What the
workflow function has done is refused at once. The source only shows what a task *may* do, so its
attempt gets a `LaterUse`, and fails if it really does that.
"""

from __future__ import annotations

import ast
import os
import sys
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any

from grampus.domain.values.later_use import DRAWS, EACH, GLOBAL, REPEATS, LaterUse, Steps
from grampus.sdk.changes.file_parents import find_escape
from grampus.sdk.changes.footprint import Footprint, Variable, is_changed_by
from grampus.sdk.changes.generators import (
    inherited_seeds,
    library_draws,
    library_seeds,
    on_import,
    seeded_draws,
    used_as_found,
)
from grampus.sdk.changes.library_settings import lacks_setting, settings_of, uses_setting
from grampus.sdk.changes.live_arguments import held_by_frames
from grampus.sdk.changes.snapshot import Snapshot
from grampus.sdk.changes.source import function_tree, known_steps, path_of, writes_in
from grampus.sdk.changes.unseen_writes import UnseenWrites
from grampus.tasks.changes.arguments import SEED_ADVICE
from grampus.tasks.changes.checks import OncePerTopic
from grampus.tasks.changes.fingerprint import sequences_in
from grampus.tasks.changes.objects import SCALARS, best_effort, is_record, walk
from grampus.tasks.signatures.annotations import unwrapped

_NOT_SHARED = "but tasks don't share variables"
_SAME_ITEMS = "the same items. Pass each call its item as an argument"
#: How many calls of each task are checked. In a dynamic run, each line has this limit.
_MAX_CALLS = 20
#: The global generators of libraries, each with its module and name.
_GENERATORS = {
    "random": ("random", "_inst"),
    "numpy.random": ("numpy.random.mtrand", "_rand"),
    "torch": ("torch", "default_generator"),
}
_WORKFLOW = "the workflow function"
#: Its state also shows the draws inside libraries. They use `random` for delays too, and PyTorch
#: draws whenever a model is loaded, so the states of those two would refuse correct code.
_NUMPY = "numpy.random"


class _Task:
    def __init__(
        self, function: Callable[..., Any], is_workflow: bool, top: dict[str, Any]
    ) -> None:
        """`top` has the globals of the workflow's module, which a worker imports first."""
        self.name, self.calls = f"`{function.__name__}`", Counter[str]()
        #: The tasks of a called workflow get no checks from here.
        self.is_workflow = is_workflow
        self.footprint = Footprint(function)
        self.imported = on_import([top, *self.footprint.code.values()])
        self.seeds = inherited_seeds(self.footprint, self.imported)
        self.draws = seeded_draws(self.footprint, self.seeds)
        others = (x for x in used_as_found(self.footprint) if id(x.value) not in self.draws)
        self.sequences = [each for each in others if sequences_in(each.value)]
        self.unseen = UnseenWrites(self.name, self.footprint)
        self.inputs = _inputs_of(self.footprint)
        #: What each of its calls has to check, and the latest of these lists for each line.
        self.uses: list[list[LaterUse]] = []
        self.latest: dict[str, list[LaterUse]] = {}


class SharedState:
    def __init__(
        self,
        workflow: object,
        root: Path,
        refuse: Callable[[str], object],
        *,
        is_dynamic: bool = False,
    ) -> None:
        """Create it before the `workflow` function runs. `root` has the workflow's files."""
        self._root, self._refuse_once, self._is_dynamic = root, OncePerTopic(refuse), is_dynamic
        self._top: dict[str, Any] = getattr(unwrapped(workflow), "__globals__", {})
        self._own = Footprint()
        self._snapshot = Snapshot(self._own)
        with best_effort:
            self._own = Footprint(workflow, enters_tasks=False)
            self._snapshot = Snapshot(self._own)
        self._tasks: dict[object, _Task] = {}
        self._writers: list[tuple[Variable, _Task]] = []
        #: The calls that configure a library for other code: who makes each, and what uses it.
        self._settings = {call: (_WORKFLOW, uses) for call, uses in settings_of(self._own).items()}
        self._drawn: set[object] = set()
        #: By the id of a constant that a task may change: the constant, the uses of that call, and
        #: its parameter.
        self._changed: dict[int, tuple[object, list[LaterUse], str]] = {}
        #: The first suspicion about state in the process, or "". With it, sharing a process could
        #: make results depend on where a task runs.
        self.finding = ""

    def _refuse(self, topic: object, text: str) -> None:
        self.finding = self.finding or text
        self._refuse_once(text, topic)

    def _watch(self, task: _Task, uses: list[LaterUse], use: LaterUse) -> None:
        self.finding = self.finding or use.user
        if task.is_workflow:
            self._refuse(use.path, use.user)
        elif not _has(uses, use):
            uses.append(use)

    def on_call(
        self,
        function: Callable[..., Any],
        options: Mapping[str, Any],
        line: str = "",
        *,
        is_workflow: bool = False,
    ) -> list[LaterUse]:
        """Returns what the call has to check. In a graph, later calls add to that list."""
        uses: list[LaterUse] = []
        with best_effort:
            task = self._task(function, is_workflow)
            if not task.calls:
                self._check_once(task)
            task.calls[line] += 1
            if task.calls[line] > _MAX_CALLS:
                uses += task.latest[line]
            else:
                env = options.get("env")
                self._check_inputs(task, env if isinstance(env, Mapping) else ())
                self._check_draws(task, uses, options.get("map", []))
                self._look_ahead(task, uses)
                self._check_unseen(task, uses, options.get("map", []))
                task.latest[line] = uses
            if task.calls[line] <= _MAX_CALLS or (task.footprint.writes and not self._is_dynamic):
                task.uses.append(uses)
        return uses

    def _task(self, function: Callable[..., Any], is_workflow: bool = False) -> _Task:
        if function not in self._tasks:
            self._tasks[function] = _Task(function, is_workflow, self._top)
        self._tasks[function].is_workflow |= is_workflow
        return self._tasks[function]

    def _check_once(self, task: _Task) -> None:
        self._writers += [(variable, task) for variable in task.footprint.writes]
        self._check_settings(task)
        if place := find_escape(task.footprint, self._root):
            self._refuse_once(
                f"{task.name} uses a path from `__file__` ({place}) that leads outside the"
                " workflow's files. A worker runs a copy of them, so the path won't reach your"
                " checkout. Pass an absolute path as a param, or run `grampus init` in the folder"
                " that has both",
                "__file__",
            )

    def _check_draws(self, task: _Task, uses: list[LaterUse], items: object) -> None:
        repeats = type(items) is not list or len(items) > 1
        for key, drawn in task.draws.items():
            if repeats or key in self._drawn:
                name = drawn if isinstance(drawn, str) else drawn.name
                text = f"{task.name} draws from `{name}`, which is seeded on import, so each call"
                text = f"{text} gets the same random numbers. {SEED_ADVICE}"
                self._watch(task, uses, _use_of(drawn, text))
            self._drawn.add(key)
        if seeds := library_seeds(self._own) - library_draws(self._own):
            for name in sorted(
                seeds & library_draws(task.footprint) - library_seeds(task.footprint)
            ):
                text = f"{_WORKFLOW} seeds `{name}` and {task.name} draws from it, {_NOT_SHARED}"
                self._watch(task, uses, _use_of(name, f"{text}. {SEED_ADVICE}"))

    def _check_unseen(self, task: _Task, uses: list[LaterUse], items: object) -> None:
        """Nothing suggests these changes, so they don't keep the tasks from sharing a process."""
        is_repeated = type(items) is not list or len(items) > 1 or task.calls.total() > 1
        for held in () if task.is_workflow else task.sequences:
            # A generator is known to be seeded only once two attempts have found it in one state.
            is_iterator = hasattr(type(held.value), "__next__")
            what = _SAME_ITEMS if is_iterator else f"the same random numbers. {SEED_ADVICE}"
            text = f"{task.name} advances its own copy of `{held.name}`, so other calls get {what}"
            path = *_use_of(held, "").path, EACH, DRAWS if is_iterator and is_repeated else REPEATS
            uses.append(LaterUse(path, (), text, False))
        if _NUMPY in task.seeds and "numpy" in sys.modules and not task.is_workflow:
            text = f"{task.name} draws from `{_NUMPY}`, which is seeded on import, so it gets the"
            text = f"{text} same random numbers as another call. {SEED_ADVICE}"
            check = DRAWS if is_repeated else REPEATS
            uses.append(LaterUse((GLOBAL, *_GENERATORS[_NUMPY], check), (), text, False))
        if self._is_dynamic:
            for later in self._live_tasks(_live_values()) if task.unseen.may_write else ():
                _add_new(uses, task.unseen.uses_by(later.unseen))
            return
        for earlier in self._tasks.values():
            if not earlier.is_workflow and (found := list(earlier.unseen.uses_by(task.unseen))):
                for its_uses in earlier.uses[:_MAX_CALLS]:
                    _add_new(its_uses, found)

    def _live_tasks(self, live: Iterable[object]) -> Iterator[_Task]:
        for value in live:
            if type(value).__name__ in ("TaskFunction", "WorkflowFunction", "function"):
                yield self._task(unwrapped(value))

    def _check_settings(self, task: _Task) -> None:
        for call, (setter, uses) in self._settings.items():
            if lacks_setting(task.footprint, task.imported, uses):
                text = f"{setter} calls `{call}()`, but {task.name} runs in another process"
                self._refuse((call, task.name), f"{text}. Call it inside that task")
        for call, uses in settings_of(task.footprint).items():
            if not uses_setting(task.footprint, uses):
                self._settings.setdefault(call, (task.name, uses))

    def _check_inputs(self, task: _Task, env: Container[object]) -> None:
        for variable in task.inputs:
            if variable.value is os.environ and variable.steps and variable.steps[0] in env:
                continue
            writers = self._writers_of(variable)
            for writer in writers:
                use = _use_by(writer, variable, task.name)
                for uses in writer.uses:
                    if self._is_dynamic and not _has(uses, use):  # That call has been made.
                        self._refuse(use.path, use.user)
                    self._watch(writer, uses, use)
            if not writers and self._snapshot.has_changed(variable):
                text = f"{_WORKFLOW} sets {_show(variable)} and {task.name} reads it"
                self._refuse(_show(variable), f"{text}, {_NOT_SHARED}. Pass it as an argument")

    def _writers_of(self, variable: Variable) -> list[_Task]:
        if variable.value is os.environ and not known_steps(variable.steps):
            return []
        return list({task: None for each, task in self._writers if each.overlaps(variable)})

    def _look_ahead(self, task: _Task, uses: list[LaterUse]) -> None:
        """Watches what the workflow function reads after this call, and what its next calls do."""
        if not task.footprint.writes:
            return
        live = _live_values()
        readers = [(x, _WORKFLOW) for x in _inputs_of(self._own) if _is_reached(x, live)]
        for later in self._live_tasks(live) if self._is_dynamic else ():
            readers += [(variable, later.name) for variable in later.inputs]
        for variable, reader in readers:
            if task in self._writers_of(variable):
                self._watch(task, uses, _use_by(task, variable, reader))

    @best_effort
    def on_constants(
        self, function: Callable[..., Any], arguments: Mapping[str, object], uses: list[LaterUse]
    ) -> None:
        """For a call in a graph, whose definition doesn't say that two constants are one object.
        `uses` is the list that `on_call` has returned."""
        for _, each in walk(list(arguments.values())) if self._changed else ():
            if id(each) in self._changed:
                _, earlier, name = self._changed[id(each)]
                if not _has(earlier, use := LaterUse((name,), (), f"`{function.__name__}`")):
                    earlier.append(use)
        for name, value in arguments.items():
            if type(value) not in SCALARS and _changes(function, name, value):
                self._changed[id(value)] = value, uses, name

    @best_effort
    def close(self) -> None:
        """Call it when the workflow function has ended."""
        for variable in _inputs_of(self._own) if self._writers else ():
            for writer in self._writers_of(variable):
                self.finding = self.finding or _use_by(writer, variable, _WORKFLOW).user
        self._snapshot.close()


def find_in_any_order(workflow: object, tasks: Sequence[Callable[..., Any]]) -> str:
    """Returns the `finding` that a dynamic workflow could get, whatever calls it makes."""
    for order in (tasks, tasks[::-1]):
        state = SharedState(workflow, Path("/"), refuse=lambda text: None)
        for function in (*order, *order):
            state.on_call(function, {})
        state.close()
        if state.finding:
            return state.finding
    return ""


def _use_of(watched: Variable | str, text: str) -> LaterUse:
    """A string names the global generator of a library."""
    if isinstance(watched, str):
        return LaterUse((GLOBAL, *_GENERATORS[watched]), (), text)
    path = (GLOBAL, str(watched.namespace.get("__name__")), watched.name)
    return LaterUse(path, known_steps(watched.steps), text)


def _use_by(writer: _Task, variable: Variable, reader: str) -> LaterUse:
    text = f"{writer.name} sets {_show(variable)} and {reader} reads it, {_NOT_SHARED}"
    # The writer may replace the global, which its own module shows.
    own = next(each for each in writer.footprint.writes if each.overlaps(variable))
    watched = own._replace(steps=variable.steps)
    return _use_of(watched, f"{text}. Return the value, and pass that on")


def _has(uses: Sequence[LaterUse], use: LaterUse) -> bool:
    return any((each.path, each.part) == (use.path, use.part) for each in uses)


def _add_new(uses: list[LaterUse], found: Iterable[LaterUse]) -> None:
    for use in found:
        if not _has(uses, use):
            uses.append(use)


def _live_values() -> list[Any]:
    """Returns what the workflow function still uses after the current call."""
    held = list(held_by_frames())
    in_modules = [vars(x.value).get(x.steps[0]) for x in held if _is_module(x.value) and x.steps]
    return [*(each.value for each in held), *in_modules]


def _is_module(value: object) -> bool:
    return type(value) is ModuleType


def _is_reached(variable: Variable, live: Sequence[object]) -> bool:
    """`live` are the values that the workflow function still uses. A helper may read anything."""
    return any(
        each is variable.value
        or type(each) is FunctionType
        or (_is_module(each) and vars(each) is variable.namespace)
        for each in live
    )


def _inputs_of(footprint: Footprint) -> list[Variable]:
    """Leaves out what the code also writes, such as a cache or a lazily opened connection."""
    return [each for each in footprint.reads if not any(map(each.overlaps, footprint.writes))]


def _changes(function: Callable[..., Any], name: str, value: object) -> bool:
    """Returns True if the function's own code changes an argument, and never replaces it."""
    kind: Any = type(value)
    if not issubclass(kind, list | dict | set) and not is_record(kind):
        return False
    written = _written(function_tree(unwrapped(function).__code__), name)
    return () not in written and any(is_changed_by(value, steps) for steps in written)


@lru_cache(maxsize=1024)
def _written(tree: ast.AST | None, name: str) -> list[Steps]:
    if tree is None:
        return []
    written = [path[1:] for path in writes_in(tree) if path[0] == name]
    for node in ast.walk(tree):
        if isinstance(node, ast.AugAssign) and path_of(node.target) == (name,):
            written[written.index(())] = (EACH,)
        elif isinstance(node, ast.For) and path_of(node.iter) == (name,):
            inner = (path for each in node.body for path in writes_in(each))
            steps = [path[1:] for path in inner if path[:1] == path_of(node.target)]
            written += [(0, *each) for each in steps if () not in steps]
    return written


def _show(variable: Variable) -> str:
    if variable.value is os.environ and known_steps(variable.steps):
        return f'`os.environ["{variable.steps[0]}"]`'
    return f"`{variable.name}`"
