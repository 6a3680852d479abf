"""Reads names and arguments from Python's syntax trees."""

from __future__ import annotations

import ast
from itertools import takewhile


def dotted_name(node: ast.AST) -> str:
    """Returns `a.b.c` for that expression. A question mark stands for anything but a name."""
    match node:
        case ast.Name(id=name):
            return name
        case ast.Attribute(value=owner, attr=name):
            return f"{dotted_name(owner)}.{name}"
        case ast.Call(func=ast.Name(id="getattr"), args=[owner, ast.Constant(str(name)), *_]):
            return f"{dotted_name(owner)}.{name}"
    return "?"


def literal_arguments(call: ast.Call) -> tuple[object, ...]:
    """Returns the positional arguments before any `*args`, with `...` for the computed ones."""
    given = takewhile(lambda each: not isinstance(each, ast.Starred), call.args)
    return tuple(each.value if isinstance(each, ast.Constant) else ... for each in given)
