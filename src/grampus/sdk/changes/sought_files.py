"""Picks the names that a task mentions when it lists a folder or opens a database file.

If an earlier task has written there, this one silently gets nothing. Other reads fail on their own.
"""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator

from grampus.domain.values.later_use import DATABASE, GLOBAL, LISTING, LaterUse
from grampus.sdk.changes.footprint import Footprint, Scope, Variable
from grampus.sdk.changes.source import path_of
from grampus.tasks.changes.objects import is_connection

_DATABASES = ("sqlite3.connect", "duckdb.connect")
#: The functions and methods that list files, each with the pattern that it implies.
_FUNCTIONS = {"glob.glob": "", "glob.iglob": "", "os.listdir": "*", "os.walk": "*"}
_METHODS = {"glob": "", "rglob": "**", "iterdir": "*"}
#: A task that calls one of these may not depend on what its folder had before.
_STARTS_OVER = {"os.chdir", "os.remove", "shutil.rmtree"}


def sought_by(name: str, footprint: Footprint) -> Iterator[LaterUse]:
    """Yields what earlier tasks have to check because of the task `name`."""
    if any(call.name in _STARTS_OVER for call in footprint.library_calls):
        return
    for each in footprint.reads:
        if is_connection(each.value):
            yield LaterUse((GLOBAL, *_name_of(each), "", DATABASE), (), name, False)
    for call, scope in footprint.calls:
        called = scope.library_name(path) if (path := path_of(call.func)) else ""
        names = list(_names_in(call.args[:1], scope))
        if called in _FUNCTIONS and all(each.arg != "root_dir" for each in call.keywords):
            names.append(_FUNCTIONS[called])
        elif isinstance(call.func, ast.Attribute) and call.func.attr in _METHODS:
            names[:0] = *_names_in([call.func.value], scope), _METHODS[call.func.attr]
        elif called not in _DATABASES:
            continue
        # A global's value may differ on a worker, so the attempt looks it up.
        start = names[0] if names and isinstance(names[0], Variable) else None
        rest = names[1:] if start else names
        # A URL is no file, and may have a password.
        if names and all(isinstance(each, str) and ":" not in each for each in rest):
            kind = DATABASE if called in _DATABASES else LISTING
            path = GLOBAL, *_name_of(start), "/".join(map(str, filter(None, rest))), kind
            yield LaterUse(path, start.steps if start else (), name, False)


def _name_of(variable: Variable | None) -> tuple[str, str]:
    return (str(variable.namespace.get("__name__")), variable.name) if variable else ("", "")


def _names_in(nodes: Iterable[ast.expr], scope: Scope) -> Iterator[str | Variable | None]:
    """Yields the parts of a path in their order, with None for an argument or a local variable."""
    for node in nodes:
        match node:
            case ast.Constant(str() as text):
                yield text
            case ast.JoinedStr(parts):
                yield from _names_in(parts, scope)
            case ast.FormattedValue(value):
                yield from _names_in([value], scope)
            case ast.BinOp(left, ast.Add() | ast.Div(), right):
                yield from _names_in([left, right], scope)
            case ast.Call(called, parts) if path_of(called)[-1:] in (("Path",), ("join",)):
                yield from _names_in(parts, scope)
            case _:
                yield scope.variable(path) if (path := path_of(node)) else None
