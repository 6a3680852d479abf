"""Warns about a workflow that reads the clock or draws a random value outside its tasks. That code
runs only when the workflow is applied, so every run would get the same value."""

from __future__ import annotations

import ast
import datetime
import functools
import linecache
import random
import re
import time
import uuid
from collections.abc import Iterator
from types import CodeType
from typing import Any

from grampus.errors import Problem

_CLOCK = re.compile(r"\b(date|datetime|Timestamp|pendulum|arrow)\.(today|now|utcnow)\b")
_CHANGING = (time.time, time.time_ns, uuid.uuid4)  # noqa: TID251
_ONCE = "() runs once, when you apply the workflow, so every run gets the same value. "
_USE_TICK = 'For the day of each run, add a param: day: date = "{{ tick.date }}"'


def changing_call(function: Any) -> str | None:
    """Returns the warning for a call of a known clock or random function."""
    owner, name = getattr(function, "__self__", None), getattr(function, "__name__", "")
    if isinstance(owner, type) and issubclass(owner, datetime.date):
        is_clock = name in ("today", "now", "utcnow")
        return f"{owner.__name__}.{name}{_ONCE}{_USE_TICK}" if is_clock else None
    is_random = isinstance(owner, random.Random) and function == getattr(random, name, None)
    if (is_random and name != "seed") or function in _CHANGING:
        return f"{name}{_ONCE}For a new value in each run, call it inside a task"
    return None


def clock_notes(code: CodeType, file: str) -> Iterator[Problem]:
    """Finds clock reads in the text of a workflow function, its defaults, and the module's
    constants that they use. The last two ran at import, before tracing could observe them."""
    functions, constants = _definitions("".join(linecache.getlines(code.co_filename)))
    function = functions.get(code.co_firstlineno)
    todo: list[ast.AST] = [function.args, *function.body] if function else []
    seen = set(code.co_varnames)
    while todo:
        for node in ast.walk(todo.pop(0)):
            if isinstance(node, ast.Name) and node.id in constants and node.id not in seen:
                seen.add(node.id)
                todo.append(constants[node.id])
            elif isinstance(node, ast.Call):
                name = ast.unparse(node.func)
                if _CLOCK.fullmatch(".".join(name.split(".")[-2:])):
                    yield Problem(f"{name}{_ONCE}{_USE_TICK}", file, node.lineno)


def with_clock_notes(notes: list[Problem], code: CodeType, file: str) -> list[Problem]:
    """Adds `clock_notes`, in place of those that tracing has made for the same lines."""
    found = list(clock_notes(code, file))
    lines = {(each.file, each.line) for each in found}
    others = [n for n in notes if _USE_TICK not in n.message or (n.file, n.line) not in lines]
    return [*others, *found]


@functools.lru_cache(maxsize=8)
def _definitions(source: str) -> tuple[dict[int, ast.FunctionDef], dict[str, ast.expr]]:
    """Returns a module's functions by their first line, and its constants by name."""
    try:
        tree = ast.parse(source if _CLOCK.search(source) else "")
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
