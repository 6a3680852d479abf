"""Evaluates `when`, the condition of a task. It does no I/O, but an expression may take long or use
much memory, so servers evaluate it in a separate process (`scheduler.expressions`)."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any, Literal

import msgspec
from msgspec import Struct

from grampus.domain.flow.batches import MAX_BATCHED_ELEMENTS, split
from grampus.domain.flow.elements import ITEM_INPUT, MAX_ELEMENTS, PARAM_INPUT
from grampus.domain.flow.item_params import describe_items
from grampus.domain.flow.outline import Opaque, OutlineReader
from grampus.domain.scalars.database_values import TYPES, encode_marked, read_tags
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.templates.ended_task import EndedTask
from grampus.domain.templates.expressions.comparison import strict_types
from grampus.domain.templates.references import IS_CONDITION, ITEM, WARN, TemplateError, refuse
from grampus.domain.templates.template import evaluate, tick_scope
from grampus.domain.templates.value_text import json_of, to_plain
from grampus.domain.values.references import Reference
from grampus.errors import InvalidInput

#: Maximum size of the outputs that one condition reads, in bytes.
MAX_INPUT_BYTES = 1024 * 1024
#: Maximum number of values in the reason of a skipped task, and their maximum length in characters.
_MAX_VALUES, _MAX_VALUE_CHARS = 3, 60
_MISSING = object()
_REFERENCE = re.compile(r"\b(?:params|tasks|tick|run)(?:\.\w+)+")


class Scope(Struct, frozen=True):
    """The values that the templates of a task can use before it has an attempt."""

    run: str
    workflow: str
    version: int
    params: Any
    #: In ms since 1970.
    tick: int
    tz: str
    #: States and outputs of the upstream tasks that the templates mention, by name.
    #: `outputs` also has passed arguments and a pickled item, under the names of their inputs.
    states: dict[str, str]
    outputs: dict[str, Any]
    #: The previous tick of the schedule, if there is one.
    tick_start: int | None = None
    #: The tasks whose entries in `outputs` are outlines of pickles.
    outlined: tuple[str, ...] = ()
    #: The tasks whose entries in `outputs` have the tags of `database_values`.
    tagged: tuple[str, ...] = ()
    #: The blobs of those `outputs` to which the large elements of a list should refer.
    blobs: dict[str, Reference] = {}
    tick_covered: int | None = None

    def values(self, reader: OutlineReader | None = None) -> dict[str, Any]:
        """Raises TemplateError if an outline is invalid."""
        tasks = {name: EndedTask(name, state) for name, state in self.states.items()}
        params, item = self.params, {}
        for name, output in self.outputs.items():
            if name in self.outlined:
                output = (reader or OutlineReader()).read(output)
            output = read_tags(output) if name in self.tagged else output
            if reader is not None and name in self.blobs:
                output = reader.with_references(output, self.blobs[name])
            if name.endswith(PARAM_INPUT):
                params = {**params, name.removesuffix(PARAM_INPUT): output}
            elif name == ITEM_INPUT:
                item[ITEM] = output
            else:
                tasks[name]["output"] = output
        return {
            **item,
            "params": params,
            "tasks": tasks,
            "tick": tick_scope(self.tick, self.tz, self.tick_start, self.tick_covered),
            "run": {"id": self.run, "workflow": self.workflow, "version": self.version},
            WARN: refuse,
        }


class Condition(Struct, frozen=True):
    """The result of a condition."""

    #: `fail`: the condition cannot be computed, or its result is neither true nor false.
    outcome: Literal["go", "skip", "fail"]
    reason: str = ""


def evaluate_condition(when: str, scope: Scope) -> Condition:
    """Evaluates the expression `when`, and returns its result."""
    try:
        values = scope.values()
        values[IS_CONDITION] = True
        with strict_types():
            holds = evaluate(when, values)
    except (TemplateError, InvalidInput, ValueError) as error:
        return Condition("fail", storable_reason(f"when: {error}"))
    if not isinstance(holds, bool):
        text = f"when gives {_describe(holds)}, and has to give true or false{_advise(holds)}"
        return Condition("fail", storable_reason(text))
    if holds:
        return Condition("go")
    shown = _read_values(when, values)
    return Condition("skip", storable_reason(f"when is false{f': {shown}' if shown else ''}"))


#: Maximum size in bytes of values that are read and compared without a separate process.
_SMALL = 16 * 1024


def evaluate_at_once(when: str, scope: Scope) -> Condition | None:
    """Evaluates a condition like `evaluate_condition`, but only if that takes no noticeable time;
    otherwise returns None. The values of `scope` can be JSON (`msgspec.Raw`)."""
    encoded = msgspec.json.encode(scope)
    if len(encoded) > _SMALL:
        return None
    from grampus.domain.templates.expressions.bounded_expressions import is_bounded

    if not is_bounded(when):
        return None
    return evaluate_condition(when, msgspec.json.decode(encoded, type=Scope))


def _describe(value: Any) -> str:
    return f"the text {_shorten(value)}" if isinstance(value, str) else _shorten(value)


def _advise(value: Any) -> str:
    """Returns advice how to turn a value into a condition."""
    advice = {str: "== 'true'", int: "> 0", float: "> 0", list: "| length > 0"}.get(type(value))
    return "" if advice is None else f": compare it, as in `{advice}`"


class ItemList(Struct, frozen=True):
    """The result of the list expression of a task with `map`."""

    #: The elements; None if the list cannot be computed.
    items: list[Any] | None
    #: Why there are no elements.
    reason: str = ""
    #: True if `items` are the pickles of the elements, because some have types that JSON lacks.
    pickled: bool = False
    #: For pickled elements: the result of `describe_items`.
    params: list[Any] = []


def evaluate_list(
    value: Any, scope: Scope, typed: bool = False, outlined: bool = False, batch: int | None = None
) -> ItemList:
    """Returns the elements of `map`, which is a list or an expression for one. With `typed`, parts
    of pickled outputs keep their types; otherwise they become JSON. With `outlined`, each
    pickled element gets its own outline. With `batch`, it returns the items of the batches."""
    reader = OutlineReader(restores=typed, outlines=outlined)
    try:
        elements = evaluate(value, scope.values(reader))
        return _list_of(elements, scope, reader if typed else None, batch)
    except (TemplateError, InvalidInput, ValueError) as error:
        return ItemList(None, storable_reason(f"map: {error}"))


def _list_of(found: Any, scope: Scope, reader: OutlineReader | None, batch: int | None) -> ItemList:
    if isinstance(found, Opaque):
        return ItemList(None, f"map: cannot go through this {found.kind_of_value}: return a list")
    if not isinstance(found, list | tuple):
        what = f"{'the text ' if isinstance(found, str) else ''}{_shorten(found)}"
        advice = "return a list"
        if isinstance(found, dict):
            advice = "name one of its fields, or write .items(), .keys() or .values()"
        if isinstance(found, str):
            advice = "write .split(), or one JSON object into $GRAMPUS_OUTPUT"
        return ItemList(None, storable_reason(f"map: gives {what}, not a list: {advice}"))
    most = min(MAX_ELEMENTS * (batch or 1), MAX_BATCHED_ELEMENTS)
    if len(found) > most:
        advice = "pass them in batches" if batch is None else "let each element cover more"
        return ItemList(None, f"map: {len(found)} elements (allowed: at most {most}): {advice}")
    if not scope.outlined and not scope.blobs:
        items = [item if type(item) in TYPES else to_plain(item) for item in found]
    elif reader is None or all(map(reader.is_json, found)):
        items = json.loads(json_of(list(found), strict=True))
    elif batch is None:
        return ItemList([reader.pickle_of(item) for item in found], "", True, describe_items(found))
    else:
        return ItemList(
            list(map(reader.pickle_of, split(found, batch, reader.pickle_of))), "", True
        )
    if batch is None:
        return ItemList(items)
    return ItemList(split(items, batch, encode_marked if scope.tagged else msgspec.json.encode))


def _read_values(when: str, values: Mapping[str, Any]) -> str:
    """Returns the references in an expression with their values: `tasks.score.output is 0.31`."""
    found = []
    for path in dict.fromkeys(_REFERENCE.findall(when)):
        value: Any = values
        for step in path.split("."):
            if isinstance(value, EndedTask) and step not in value:
                value = _MISSING
            value = value.get(step, value) if isinstance(value, Mapping) else value
        found.append(f"{path} is {'missing' if value is _MISSING else _shorten(value)}")
    return ", ".join(found[:_MAX_VALUES])


def _shorten(value: Any) -> str:
    try:
        text = json.dumps(value, ensure_ascii=False, default=str)
    except (TypeError, ValueError):  # It is part of a pickled output.
        text = f"a {value.kind_of_value if isinstance(value, Opaque) else type(value).__name__}"
    return text if len(text) <= _MAX_VALUE_CHARS else f"{text[: _MAX_VALUE_CHARS - 1]}…"
