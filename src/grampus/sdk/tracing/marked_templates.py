"""Tells the texts that `template()` has returned from plain strings with the same characters.

Released programs may use such a text anywhere, and many libraries refuse a subclass of `str`. So it
is a plain string, and only its identity marks it.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

_marked: dict[str, str] = {}
#: While a graph is recorded: is told of each marked text in it, and says whether runs fill it in.
FILLS: ContextVar[Callable[[str], bool]] = ContextVar("grampus_fills_template")


def mark(text: str) -> str:
    """Returns the marked copy of a text."""
    return _marked.setdefault(text, "".join(list(text)))


def keep_mark(text: str) -> str:
    """For the text of a value that may have been made from a marked one, such as a path."""
    return _marked.get(text, text)


def is_marked(value: object) -> bool:
    return type(value) is str and _marked.get(value) is value


def has_marked() -> bool:
    return bool(_marked)


def is_filled_in(value: object) -> bool:
    """For a value that becomes part of the graph that is being recorded."""
    fills = FILLS.get(None)
    return fills is not None and is_marked(value) and fills(str(value))


def marked_defaults(function: Callable[..., Any]) -> dict[str, str]:
    """Returns the defaults of a task's function that are marked, by name."""
    parameters = inspect.signature(function).parameters.values() if _marked else ()
    return {each.name: each.default for each in parameters if is_marked(each.default)}


def describe_unfilled(text: str, is_dynamic: bool) -> str:
    advice = "make it the default of one of the workflow's params, and pass that param"
    if not is_dynamic:
        advice = f"set `format: 3` in grampus.yaml, or {advice}"
    where = "in a dynamic workflow" if is_dynamic else "in this format"
    return (
        f"template({text[:100]!r}) keeps its braces as an argument {where}. To fill it in, {advice}"
    )
