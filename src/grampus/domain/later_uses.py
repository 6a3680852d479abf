"""Finds the arguments in a graph that later tasks use too. Tasks are declared in program order."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from grampus.domain.graph import templated_fields
from grampus.domain.templates.marks import Insertion, parse_simple
from grampus.domain.templates.references import ITEM, TemplateError
from grampus.domain.templates.template import is_template, references, sole_reference
from grampus.domain.values.later_use import (
    CALLER,
    EACH,
    EARLIER,
    LATER,
    LENGTH,
    OTHER_ELEMENT,
    LaterUse,
    Steps,
    encode_uses,
    overlap,
)
from grampus.domain.workflow import Python, Shell, StartWorkflow, Task, Workflow

_COMPUTES = "grampus.tasks.expressions:result"
#: How many different uses of one result or param are remembered.
_MAX_USES = 32


class _Read(NamedTuple):
    #: Such as `("tasks", "load", "output", "rows")`.
    source: Steps
    #: Where it ends up in the value that reads it. None if something is only computed from it.
    target: Steps | None


class _Use(NamedTuple):
    source: Steps
    is_certain: bool
    when: str | None
    #: For one that isn't certain: the task's name, or "" for the workflow's result.
    reader: str | None = None


def find_later_uses(workflow: Workflow, by_caller: Iterable[LaterUse] = ()) -> dict[str, bytes]:
    """Returns the encoded uses by task. `by_caller` are those of the workflow's own params."""
    if workflow.tasks and workflow.tasks[0].dynamic:
        return {workflow.tasks[0].name: encode_uses(by_caller)}
    reader, found = _Reader(), dict[str, bytes]()
    later = defaultdict[Steps, dict[_Use, str]](dict)
    for use in by_caller:
        source = ("params", *use.path, *use.part)
        later[source[:2]][_Use(source, use.is_certain, None)] = CALLER
    if workflow.returns:
        source = ("tasks", workflow.returns, "output")
        later[source[:2]][_Use(source, True, None)] = "the workflow's result"
    for task, reads in reversed([(task, reader.reads_of(task)) for task in workflow.tasks]):
        if not _is_added(task):
            known = workflow.later_uses.get(task.name, ())
            orders = {x.user: x.path[0] for x in known if x.path in ((EARLIER,), (LATER,))}
            known = tuple(x for x in known if x.path not in ((EARLIER,), (LATER,)))
            uses = [x for r in reads for x in _uses_of(r, task, later[r.source[:2]], orders)]
            if isinstance(task.action, Shell):
                uses = [use for r in reads for use in _uses_of_files(r, task, later[r.source[:2]])]
            if encoded := encode_uses([*known, *_shared_by_elements(task), *uses]):
                found[task.name] = encoded
        elif task.name != workflow.returns:
            continue  # Its reads count for the task that needs its value.
        user = "the workflow's result" if _is_added(task) else f"`{task.name}`"
        for source, target in reads:
            is_whole = target is not None and len(source) <= 3
            name = None if is_whole else "" if _is_added(task) else task.name
            if len(of_source := later[source[:2]]) < _MAX_USES:
                of_source[_Use(source, target is not None, task.when, name)] = user
    return found


def _uses_of(
    read: _Read, task: Task, later: dict[_Use, str], orders: Mapping[str, object]
) -> Iterator[LaterUse]:
    """`orders` has `EARLIER` or `LATER` for the readers whose order is known."""
    if not read.target or task.cleanup:  # A cleanup runs last, wherever it is declared.
        return
    for use, user in later.items():
        may_be_other_branch = task.when and use.when and task.when != use.when
        if overlap(read.source, use.source) and not may_be_other_branch:
            part = use.source[len(read.source) :]
            order = None if use.reader is None else orders.get(use.reader)
            if order != EARLIER:
                is_certain = order == LATER or (use.is_certain and part in ((), (EACH,)))
                yield LaterUse(read.target, part, user, is_certain)
            elif use.is_certain:  # Replacing the part is harmless, but changing it isn't.
                yield LaterUse((*read.target, *part), (), user)


def _uses_of_files(read: _Read, task: Task, later: dict[_Use, str]) -> Iterator[LaterUse]:
    """A command has no arguments, so the paths lead into the values of its templates."""
    if read.source[-1] == LENGTH:
        return
    is_item = EACH in read.source
    target = (ITEM, *read.source[read.source.index(EACH) + 1 :]) if is_item else read.source
    yield from _uses_of(_Read(read.source, target), task, later, {})


def _shared_by_elements(task: Task) -> Iterator[LaterUse]:
    if task.map is None or (isinstance(task.map, list) and len(task.map) < 2):
        return
    for name, value in _arguments(task).items():
        reads = list(_in_template(value))
        if (reads or isinstance(value, list | dict)) and all(r.source[0] != ITEM for r in reads):
            yield LaterUse((name,), (), OTHER_ELEMENT)


def _is_added(task: Task) -> bool:
    return isinstance(task.action, Python) and task.action.call == _COMPUTES


def _arguments(task: Task) -> dict[str, Any]:
    if isinstance(task.action, StartWorkflow) and task.action.call:
        return task.action.params
    return task.action.args if isinstance(task.action, Python) else {}


class _Reader:
    """Follows references through `item`, and through the tasks that only compute a value."""

    def __init__(self) -> None:
        self._aliases: dict[Steps, list[_Read]] = {}

    def reads_of(self, task: Task) -> list[_Read]:
        if task.airflow:
            return []
        self._aliases[ITEM,] = _select(self._followed(_in_template(task.map)), EACH)
        computed = task.action.computed if isinstance(task.action, Python) else ()
        reads: list[_Read] = []
        for name, value in _arguments(task).items():
            own = _in_tree(value) if name in computed else _in_template(value)
            reads += _below(name, self._followed(own))
        if _is_added(task):
            self._aliases["tasks", task.name, "output"] = _select(reads, "value")
        skipped = ("python.", "workflow.", "map") if _arguments(task) else ("map",)
        for each in templated_fields(task):
            if not each.field.startswith(skipped):
                reads += _derived(self._followed(_in_template(each.value)))
        sizes = _select(self._followed(_in_template(task.map)), LENGTH)
        return reads + _derived(sizes)

    def _followed(self, reads: Iterable[_Read]) -> list[_Read]:
        found = []
        for read in reads:
            root = read.source[: 1 if read.source[0] == ITEM else 3]
            if (meant := self._aliases.get(root)) is None:
                found.append(read)
                continue
            for step in read.source[len(root) :]:
                meant = _select(meant, step)
            for step in reversed(read.target or ()):
                meant = _below(step, meant)
            found += (_derived(meant) if read.target is None else meant)[:_MAX_USES]
        return found


def _in_template(value: object) -> Iterator[_Read]:
    if isinstance(value, dict | list):
        for step, part in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _below(step, _in_template(part))
    elif isinstance(value, str) and is_template(value):
        with suppress(TemplateError):
            yield from (r for r in _in_text(value) if r.source[0] in ("tasks", "params", ITEM))


def _in_text(text: str) -> list[_Read]:
    if path := sole_reference(text):
        return [_Read(tuple(path), ())]
    if (parts := parse_simple(text)) is not None:
        return [_Read(tuple(part.path), None) for part in parts if isinstance(part, Insertion)]
    used = references(text)
    sources: list[Steps] = [("tasks", name, "output") for name in used.outputs]
    sources += [("params", name) for name in used.params]
    return [_Read(source, None) for source in sources + [(ITEM,)] * (ITEM in text)]


def _in_tree(tree: Any) -> list[_Read]:
    """Returns the reads of a recorded expression (`tasks.expressions`)."""
    match tree:
        case ["value", data]:
            return list(_in_template(data))
        case ["at", _, inner] | ["typed" | "unpack" | "check_update", inner, _]:
            return _in_tree(inner)
        case ["dataclass", _, inner] | ["list" | "tuple", ["[]", *_] as inner]:
            return _in_tree(inner)
        case ["getitem" | "attribute", owner, ["value", str() | int() as step]]:
            return _select(_in_tree(owner), step) + _derived(_in_template(step))
        case ["call", ["value", name], ["[]", inner], _]:
            return _in_tree([name, inner]) + _derived(_in_tree(tree[3]))
        case ["len", inner]:
            return _derived(_select(_in_tree(inner), LENGTH))
        case ["list" | "tuple" | "sorted" | "reversed", inner]:
            reads = _in_tree(inner)
            return _below(EACH, _select(reads, EACH)) + _derived(_select(reads, LENGTH))
        case ["[]", *items]:
            return [read for at, item in enumerate(items) for read in _below(at, _in_tree(item))]
        case ["{}", *items] if all(map(_is_step, items[::2])):
            pairs = zip(items[::2], items[1::2], strict=False)
            return [read for key, item in pairs for read in _below(key[1], _in_tree(item))]
        case [_, *operands]:
            return _derived(read for operand in operands for read in _in_tree(operand))
    return []


def _is_step(tree: object) -> bool:
    match tree:
        case ["value", step]:
            return type(step) in (str, int)
    return False


def _select(reads: Iterable[_Read], step: str | int) -> list[_Read]:
    """Returns the reads of a part of a value."""
    found = []
    for source, target in reads:
        if target is None:
            found.append(_Read(source, None))
        elif not target:
            found.append(_Read((*source, step), ()))
        elif step != LENGTH and (target[0] == step or EACH in (target[0], step)):
            found.append(_Read(source, target[1:]))
    return found


def _below(step: str | int, reads: Iterable[_Read]) -> list[_Read]:
    return [_Read(source, None if at is None else (step, *at)) for source, at in reads]


def _derived(reads: Iterable[_Read]) -> list[_Read]:
    return [_Read(read.source, None) for read in reads]
