"""Tells the texts that `template()` has returned from plain strings with the same characters.

Users may use such a text anywhere, and many libraries refuse a subclass of `str`. So it
is a plain string, and only its identity marks it.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any

_marked: dict[str, str] = {}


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


def marked_defaults(function: Callable[..., Any]) -> dict[str, str]:
    """Returns the defaults of a task's function that are marked, by name."""
    parameters = inspect.signature(function).parameters.values() if _marked else ()
    return {each.name: each.default for each in parameters if is_marked(each.default)}
