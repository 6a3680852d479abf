"""Warns about a workflow that reads the clock or draws a random value outside its tasks. That code
runs only when the workflow is applied, so every run would get the same value."""

from __future__ import annotations

import ast
import dataclasses
import functools
import linecache
import random
import uuid
from collections.abc import Callable, Collection, Iterator, Sequence
from types import FunctionType, ModuleType
from typing import Any

from grampus.errors import Problem
from grampus.system.clocks import CLOCK_WORDS, PARSERS, clock_of, named_clock, reads_clock
from grampus.system.syntax import dotted_name, literal_arguments
from grampus.tasks.model_classes import is_pydantic

_ONCE = "() runs once, when you apply the workflow, so every run gets the same value. "
_USE_TICK = 'For the day of each run, add a param: day: date = "{{ tick.date }}"'


def changing_call(function: Any, args: Sequence[object], keywords: Collection[str]) -> str | None:
    """Returns the warning for a call of a known clock or random function."""
    owner, name = getattr(function, "__self__", None), getattr(function, "__name__", "")
    if _is_clock_call(function, args, keywords):
        prefix = f"{owner.__name__}." if isinstance(owner, type) else ""
        return f"{prefix}{name}{_ONCE}{_USE_TICK}"
    is_random = isinstance(owner, random.Random) and function == getattr(random, name, None)
    if (is_random and name != "seed") or function is uuid.uuid4:
        return f"{name}{_ONCE}For a new value in each run, call it inside a task"
    return None


def _is_clock_call(function: Any, args: Sequence[object], keywords: Collection[str | None]) -> bool:
    """None among the `keywords` stands for `**kwargs`."""
    if isinstance(function, type | FunctionType) and function.__name__ in PARSERS:
        return any(type(each) is str and each in CLOCK_WORDS for each in args)
    if not isinstance(function, type):
        return reads_clock(clock_of(function), args)
    return None not in keywords and any(
        clock_of(factory) or (isinstance(factory, FunctionType) and named_clock(factory.__code__))
        for name, factory in _default_factories(function)[len(args) :]
        if name not in keywords
    )


def _default_factories(kind: Any) -> list[tuple[str, object]]:
    if is_pydantic(kind):
        return [
            (each.alias or name, each.default_factory) for name, each in kind.model_fields.items()
        ]
    fields = dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else ()
    return [(each.name, each.default_factory) for each in fields]


def _look_up(name: str, namespace: dict[str, Any]) -> object:
    """Returns what a dotted name means. It skips instances, whose properties would run."""
    first, *attributes = name.split(".")
    found = namespace.get(first)
    for each in attributes:
        found = getattr(found, each, None) if isinstance(found, ModuleType | type) else None
    return found


def clock_notes(flow: Callable[..., Any], file: str) -> Iterator[Problem]:
    """Finds clock reads in the text of a workflow function, its defaults, and the module's
    constants that they use. The last two ran at import, before tracing could observe them."""
    code = flow.__code__
    functions, constants = _definitions("".join(linecache.getlines(code.co_filename)))
    function = functions.get(code.co_firstlineno)
    todo: list[ast.AST] = [function.args, *function.body] if function else []
    seen = set(code.co_varnames)
    namespace = {name: value for name, value in flow.__globals__.items() if name not in seen}
    while todo:
        part = todo.pop(0)
        is_in_body = isinstance(part, ast.stmt)
        for node in ast.walk(part):
            if isinstance(node, ast.Name) and node.id in constants and node.id not in seen:
                seen.add(node.id)
                todo.append(constants[node.id])
            elif isinstance(node, ast.Call):
                name, keywords = dotted_name(node.func), [each.arg for each in node.keywords]
                # A param such as `date` hides a global in the body, but not in the defaults.
                called = _look_up(name, namespace if is_in_body else flow.__globals__)
                if _is_clock_call(called, literal_arguments(node), keywords):
                    yield Problem(f"{name}{_ONCE}{_USE_TICK}", file, node.lineno)


def with_clock_notes(notes: list[Problem], flow: Callable[..., Any], file: str) -> list[Problem]:
    """Adds `clock_notes`, in place of those that tracing has made for the same lines."""
    found = list(clock_notes(flow, file))
    lines = {(each.file, each.line) for each in found}
    others = [n for n in notes if _USE_TICK not in n.message or (n.file, n.line) not in lines]
    return [*others, *found]


@functools.lru_cache(maxsize=8)
def _definitions(source: str) -> tuple[dict[int, ast.FunctionDef], dict[str, ast.expr]]:
    """Returns a module's functions by their first line, and its constants by name."""
    try:
        tree = ast.parse(source)
    except SyntaxError:
        return {}, {}
    functions = {
        node.decorator_list[0].lineno if node.decorator_list else node.lineno: node
        for node in ast.walk(tree)
        if isinstance(node, ast.FunctionDef)
    }
    constants = {}
    for node in tree.body:
        match node:
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                if node.value is not None:
                    constants[name] = node.value
    return functions, constants
