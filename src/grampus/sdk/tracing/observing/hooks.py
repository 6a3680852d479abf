"""The functions that rewritten code calls. Without a placeholder, each does what Python does."""

from __future__ import annotations

import collections
import contextlib
import functools
import io
import sys
from collections.abc import Iterator
from typing import Any

from grampus.sdk.at_publish import PublishBlock
from grampus.sdk.tracing.constants import placeholders_in
from grampus.sdk.tracing.observing.in_place import check_last_update
from grampus.sdk.tracing.observing.library_calls import call_library, is_own
from grampus.sdk.tracing.observing.type_tests import is_same
from grampus.sdk.tracing.refs import (
    Choice,
    Computed,
    Condition,
    Output,
    ParamRef,
    Reference,
    TypeTest,
    Unknown,
    apply,
    trace_of,
)
from grampus.sdk.tracing.trace import current_trace

#: These look at the frame of their caller.
_NEED_FRAME = (super, locals, globals, vars, dir, eval, exec, sys._getframe, collections.namedtuple)
_CONVERSIONS: dict[int, Any] = {ord("s"): str, ord("r"): repr, ord("a"): ascii}
#: For each choice that is being evaluated, by frame and site: its answer, or None if only a run
#: knows it, and the number of tasks before it.
_choices: dict[tuple[int, int], tuple[bool | None, int]] = {}


def callee(function: Any) -> Any:
    trace = current_trace()
    if trace is None or not callable(function) or is_own(function):
        return function
    if function in _NEED_FRAME or trace.observer.observe(function):
        return function
    if type(function) is functools.partial:
        return functools.partial(callee(function.func), *function.args, **function.keywords)
    return functools.partial(call_library, trace, function)


def operand(value: object) -> object:
    """Sees an object whose properties or operators may be about to run."""
    if (trace := current_trace()) is not None:
        trace.observer.observe_instance(value)
    return value


def updating(value: object) -> object:
    """Gets the right side of a statement such as `a += b`, just before the operator runs."""
    if (trace := current_trace()) is not None:
        trace.last_operation = []
    return operand(value)


def updated(symbol: str) -> None:
    if (trace := current_trace()) is not None:
        check_last_update(trace, symbol)


def is_(left: object, right: object) -> Any:
    if isinstance(left, Reference):
        return is_same(left, right)
    return is_same(right, left) if isinstance(right, Reference) else left is right


def is_not(left: object, right: object) -> Any:
    return not_(is_(left, right))


def in_(value: object, container: Any) -> Any:
    elements = container if type(container) in (list, tuple) else ()
    if any(each is value for each in elements):
        return True
    if type(container) in (list, tuple) and not container:
        return False
    for each in (value, container, *elements):
        if isinstance(each, Reference):
            return apply(each, "contains", container, value)
    return value in container


def not_in(value: object, container: object) -> Any:
    return not_(in_(value, container))


def not_(value: object) -> Any:
    if isinstance(value, Condition):
        return ~value
    if not isinstance(value, Reference):
        return not value
    opposite = apply(value, "not_", value)
    return TypeTest(opposite, not value._answer) if isinstance(value, TypeTest) else opposite


def modulo(left: Any, right: object) -> Any:
    if isinstance(left, str) and (used := placeholders_in(right)):
        return apply(used[0], "mod", left, right)
    return left % right


def item(container: Any, key: object) -> Any:
    if type(key) not in (str, int) and (used := placeholders_in(key)):
        return apply(used[0], "getitem", container, key)
    return container[key]


def formatted(value: object, conversion: int, spec: Any) -> Any:
    if convert := _CONVERSIONS.get(conversion):
        used = placeholders_in(value)
        value = apply(used[0], convert.__name__, value) if used else convert(value)
    used = placeholders_in([value, spec])
    return apply(used[0], "format", value, spec) if used else format(value, spec)


def text(*parts: Any) -> Any:
    used = placeholders_in(parts)
    return apply(used[0], "text", *parts) if used else "".join(parts)


def dataset_key(key: object) -> object:
    from grampus.sdk.tracing.dataset_keys import DatasetKey

    return DatasetKey(key) if isinstance(key, Reference) else key


def unpack(value: Any, shape: Any) -> Any:
    """Returns a value that Python can assign to a target of this shape (`rewrite._shape`)."""
    if not isinstance(shape, tuple):
        return value
    if isinstance(value, Reference):
        if "*" in shape:
            return _unpack_starred(value, shape)
        items = apply(value, "unpack", value, len(shape))
        value = [items[index] for index in range(len(shape))]
    if type(value) in (list, tuple) and len(value) == len(shape):
        return list(map(unpack, value, shape))
    return value


def _unpack_starred(value: Reference, shape: tuple[Any, ...]) -> list[Any]:
    unknown = value._report(
        "`*` needs the length of a list, which only a run knows. Use slices instead, as in"
        " `first, rest = rows[0], rows[1:]`"
    )
    return [unpack(unknown, each) for each in shape]


def unpack_each(values: Any, shape: Any) -> Iterator[Any]:
    return (unpack(value, shape) for value in values)


def ask(site: int, test: object) -> object:
    """Begins `a if test else b`, `test and b` or `test or b`."""
    key = id(sys._getframe(1)), site
    if isinstance(test, Reference):
        _choices[key] = None, len(trace_of(test).tasks)
    else:
        _choices[key] = bool(test), 0
    return test


def takes(site: int, branch: bool) -> bool:
    return _choices[id(sys._getframe(1)), site][0] in (None, branch)


def choose(site: int, word: str, test: Any, *branches: object) -> Any:
    answer, task_count = _choices.pop((id(sys._getframe(1)), site))
    if answer is not None:
        if word == "if":
            return branches[0] if answer else branches[1]
        return branches[0] if answer == (word == "and") else test
    if len(trace_of(test).tasks) != task_count:
        return test._decide()
    if word != "if" and isinstance(test, Condition) and isinstance(branches[0], Condition):
        return test.short_circuit(word, branches[0])
    chosen = apply(test, word, test, *branches)
    if word == "if" and isinstance(test, Output | TypeTest) and isinstance(chosen, Computed):
        return Choice(chosen, branches)
    return chosen


#: The middle operands of chained comparisons, by frame and site.
_middles: dict[tuple[int, int], object] = {}


def keep(site: int, middle: object) -> object:
    """With `kept`, lets `a < b < c` become `a < b and b < c`, and still evaluate `b` once."""
    _middles[id(sys._getframe(1)), site] = middle
    return middle


def kept(site: int) -> object:
    return _middles[id(sys._getframe(1)), site]


def end_chain(site: int, result: object) -> object:
    del _middles[id(sys._getframe(1)), site]
    return result


def inspected(value: object, what: str) -> object:
    if isinstance(value, Reference) and not isinstance(value, Unknown):
        trace_of(value).refuse(f"{what} sees a placeholder, not its value. Move this into a task")
    return value


def subject(value: object) -> object:
    """Checks the subject of a `match` statement."""
    for each in value if isinstance(value, tuple) else [value]:
        if isinstance(each, ParamRef | Computed):
            return each._report(
                "`match` can't branch on a value of the run, because all runs share one graph."
                ' Give each task a condition, as in load.options(when=mode == "full")(...)'
            )
    for each in placeholders_in(value):
        inspected(each, "`match`")
    return value


def discarded(value: object) -> None:
    """Checks a call whose result isn't used, and which must be there for its effect."""
    trace = current_trace()
    if trace is not None and isinstance(value, Computed) and value._place == trace.place():
        value._report("no task uses this result, so the call would never run. Move it into a task")


def entered(manager: object, line: int) -> object:
    trace = current_trace()
    is_reading = isinstance(manager, io.IOBase) and not manager.writable()
    is_inert = isinstance(manager, contextlib.nullcontext | PublishBlock)
    if trace is not None and not is_reading and not is_inert:
        trace.observer.managed.add((sys._getframe(1).f_code.co_filename, line))
    return manager
