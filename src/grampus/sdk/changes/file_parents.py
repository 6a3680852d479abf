"""Finds paths that a task derives from `__file__` and that lead out of the workflow's files."""

from __future__ import annotations

import ast
import os
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from grampus.sdk.changes.footprint import Footprint
from grampus.sdk.changes.source import module_tree, path_of

_SAME = ("Path", "PurePath", "str", "resolve", "absolute", "abspath", "realpath", "normpath")


def find_escape(footprint: Footprint, root: Path) -> str:
    """Returns the file and line of the first such path, or "". `root` has the workflow's files."""
    for tree, namespace in footprint.code.items():
        if isinstance(file := namespace.get("__file__"), str):
            paths = _Paths(file, namespace)
            for node, path in paths.within(tree):
                if not _is_sent(path, root, namespace):
                    return f"{os.path.basename(file)}:{node.lineno}"
    home = next(iter(footprint.code.values()), None)
    for variable in footprint.reads:  # Such as `config.DATABASE`.
        file = variable.namespace.get("__file__")
        if isinstance(variable.value, str | Path) and file and variable.namespace is not home:
            path = _Paths(file, variable.namespace).known.get(variable.name, "")
            if path and not _is_sent(path, root, variable.namespace):
                return Path(file).name
    return ""


def _is_sent(path: str, root: Path, namespace: Mapping[str, Any]) -> bool:
    """A package from elsewhere is sent too, so its own top is another limit."""
    file = namespace["__file__"]
    depth = str(namespace.get("__name__")).count(".") + file.endswith("__init__.py")
    top = os.path.abspath(os.path.join(file, *[".."] * (depth + 1)))
    return Path(path).is_relative_to(root) or Path(path).is_relative_to(top)


class _Paths:
    """Evaluates the expressions of one module that start at `__file__`."""

    def __init__(self, file: str, namespace: Mapping[str, Any], depth: int = 2) -> None:
        self.known = {"__file__": os.path.abspath(file)}
        for statement in module_tree(file).body:
            self._assign(statement)
            if isinstance(statement, ast.ImportFrom) and depth:
                self._import(statement, namespace, depth - 1)

    def _import(self, statement: ast.ImportFrom, namespace: Mapping[str, Any], depth: int) -> None:
        names = {alias.asname or alias.name: alias.name for alias in statement.names}
        if any(isinstance(namespace.get(name), str | Path) for name in names):
            module = getattr(sys.modules.get(statement.module or ""), "__dict__", {})
            theirs = _Paths(module.get("__file__") or "<none>", module, depth).known
            self.known |= {ours: theirs[name] for ours, name in names.items() if name in theirs}

    def _assign(self, node: ast.AST) -> None:
        match node:
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), value=value):
                self.known[name] = self._value(value)
            case ast.arg(arg=name):
                self.known[name] = ""

    def within(self, node: ast.AST) -> Iterator[tuple[ast.expr, str]]:
        if isinstance(node, ast.expr) and (path := self._value(node)):
            yield node, path
            return
        for child in ast.iter_child_nodes(node):
            if not isinstance(getattr(child, "ctx", None), ast.Store):
                yield from self.within(child)
        self._assign(node)

    def _value(self, node: ast.AST | None) -> str:
        match node:
            case ast.Name(id=name):
                return self.known.get(name, "")
            case ast.Attribute(owner, "parent"):
                return self._joined(owner, "..")
            case ast.Subscript(ast.Attribute(owner, "parents"), ast.Constant(int() as number)):
                return self._joined(owner, *[".."] * (number + 1))
            case ast.BinOp(owner, ast.Div(), part):
                return self._joined(owner, _text(part))
            case ast.Call(ast.Attribute(owner, method), parts) if self._value(owner):
                is_path = method in (*_SAME, "joinpath")
                return self._joined(owner, *map(_text, parts)) if is_path else ""
            case ast.Call(function, [owner, *parts]) if called := path_of(function):
                if called[-1] in (*_SAME, "join"):
                    return self._joined(owner, *map(_text, parts))
                if called[-1] == "dirname":
                    return self._joined(owner, "..")
        return ""

    def _joined(self, owner: ast.AST, *parts: str) -> str:
        return (start := self._value(owner)) and os.path.normpath(os.path.join(start, *parts))


def _text(node: ast.AST) -> str:
    return str(node.value) if isinstance(node, ast.Constant) else "_"
