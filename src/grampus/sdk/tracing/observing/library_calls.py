"""Handles calls of code that isn't rewritten: records them, lets them run, or reports them."""

from __future__ import annotations

import collections
import copy
import dataclasses
import enum
import functools
import itertools
import json
import logging
import sys
import types
import typing
from collections.abc import Iterator
from typing import Any

from grampus.sdk.tracing.constants import placeholders_in
from grampus.sdk.tracing.observing.type_tests import is_instance
from grampus.sdk.tracing.refs import Computed, Reference
from grampus.sdk.tracing.trace import Trace
from grampus.tasks.effects.stand_ins import original_of
from grampus.tasks.expressions import FUNCTIONS, is_pure_method
from grampus.tasks.signatures.model_classes import fields_of, is_pydantic

#: These only store their arguments or hand them on.
_STORING = (
    zip, iter, next, setattr, copy.copy, dataclasses.replace, functools.partial, functools.reduce,
    itertools.chain, itertools.chain.from_iterable, itertools.product, itertools.pairwise,
    itertools.islice, itertools.zip_longest, itertools.combinations, types.SimpleNamespace,
    typing.cast, collections.deque, collections.OrderedDict, collections.defaultdict, dict.fromkeys,
)  # fmt: skip
#: These need the elements of a list, where `len` or `tuple` only need the list.
_AGGREGATES = (sum, min, max, sorted, any, all, set, frozenset)
_TO_TEXT = (str, repr, ascii, format, json.dumps)
_NAMES = {function: name for name, function in FUNCTIONS.items()}


def is_own(function: object) -> bool:
    """Returns True for tasks, workflows, placeholders and the other callables of Grampus."""
    if isinstance(function, functools.partial):
        return is_own(function.func)
    function = original_of(function)
    is_named = isinstance(function, types.FunctionType | types.MethodType | type)
    module = getattr(function if is_named else type(function), "__module__", None)
    return str(module).startswith("grampus.")


def call_library(trace: Trace, function: Any, /, *args: Any, **kwargs: Any) -> Any:
    with trace.effects.calling(function, args, kwargs):
        return _call_or_record(trace, function, *args, **kwargs)


def _call_or_record(trace: Trace, function: Any, /, *args: Any, **kwargs: Any) -> Any:
    owner, name = getattr(function, "__self__", None), getattr(function, "__name__", "this call")
    for each in (*args, *kwargs.values()):
        trace.observer.observe_instance(each)
        if isinstance(each, types.FunctionType | types.MethodType):
            trace.observer.observe(each)
    if function in (map, filter) and args and args[0] is not None:
        is_seen = is_own(args[0]) or trace.observer.observe(args[0])
        callback = args[0] if is_seen else functools.partial(call_library, trace, args[0])
        return function(callback, *args[1:], **kwargs)
    is_join = isinstance(owner, str) and name == "join"
    if (is_join or function in (sum, min, max, sorted)) and len(args) == 1:
        if isinstance(args[0], Iterator | type({}.values())):
            args = (list(args[0]),)
    if function is isinstance and len(args) == 2 and isinstance(args[0], Reference):
        return is_instance(*args)

    given = [*args, *kwargs.values()]
    if isinstance(function, typing.Hashable) and function in _NAMES:
        if _needs_values(function, args, kwargs):
            return trace.record("call", _NAMES[function], list(args), kwargs)
        return function(*args, **kwargs)
    if isinstance(owner, list | dict | collections.deque):
        if name == "get" and _has_placeholder(args[:1]):
            return trace.record("method", owner, name, list(args), kwargs)
        return function(*args, **kwargs)
    if _only_stores(function, args) or not placeholders_in(given):
        return _call_from_users_line(functools.partial(function, *args, **kwargs))
    if is_join and isinstance(args[0], dict):
        return function(*args, **kwargs)
    if is_pure_method(owner, name):
        return trace.record("method", owner, name, list(args), kwargs)
    if isinstance(function, enum.EnumMeta) or _is_repeatable_model(function, kwargs):
        return trace.record("new", function, list(args), kwargs)
    if function is print or isinstance(owner, logging.Logger):
        args = tuple(repr(each) if isinstance(each, Computed) else each for each in args)
    return _call_unobserved(trace, name, functools.partial(function, *args, **kwargs))


def _call_from_users_line(call: functools.partial[Any]) -> Any:
    """Some libraries look at their caller's file. `load_dotenv()` starts its search there."""
    frame = sys._getframe()
    while frame.f_globals is globals() and frame.f_back is not None:
        frame = frame.f_back
    code = (lambda call: call()).__code__.replace(
        co_filename=frame.f_code.co_filename, co_firstlineno=frame.f_lineno
    )
    return types.FunctionType(code, globals())(call)


def _call_unobserved(trace: Trace, name: str, call: functools.partial[Any]) -> Any:
    text = (
        f"{name}() runs when you publish the workflow, so it gets a placeholder instead of the"
        " value. Call it inside a task"
    )
    known = len(trace.reader.problems)
    outer, trace.library_call = trace.library_call, trace.place()
    try:
        return call()
    except Exception:
        trace.failed_call = trace.problem_here(text)
        raise
    finally:
        trace.library_call = outer
        if len(trace.reader.problems) == known:
            trace.refuse(text)


def _has_placeholder(values: typing.Iterable[object]) -> bool:
    return any(isinstance(each, Reference) for each in values)


def _needs_values(function: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
    if function in _TO_TEXT:
        return bool(placeholders_in([args, kwargs]))
    if function in _AGGREGATES and args and isinstance(args[0], list | tuple):
        if "key" not in kwargs and _has_placeholder(args[0]):
            return True
    return _has_placeholder(args) or (function is not dict and _has_placeholder(kwargs.values()))


def _only_stores(function: Any, args: tuple[Any, ...]) -> bool:
    if function in (isinstance, type, hasattr, callable, id, getattr):
        return not _has_placeholder(args[:1]) or (function is getattr and len(args) == 2)
    if isinstance(function, type):
        if dataclasses.is_dataclass(function) or issubclass(function, tuple | dict):
            return True
    return function in _STORING


def _is_repeatable_model(kind: Any, given: dict[str, Any]) -> bool:
    """Each consumer builds the model, so no field may come from a factory such as `uuid4`."""
    return is_pydantic(kind) and all(
        kind.model_fields[field.attribute].default_factory in (None, list, dict, set)
        for field in fields_of(kind)
        if field.key not in given
    )
