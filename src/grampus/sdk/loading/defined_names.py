"""Finds the names that a Python file defines, without running it."""

from __future__ import annotations

import ast
from functools import lru_cache
from pathlib import Path

from grampus.sdk.loading.bundle import fits_bundle


def names_defined_in(path: Path) -> set[str] | None:
    """Returns the names that a module defines; None when they are only known once it runs."""
    try:
        tree = ast.parse(path.read_bytes())
    except (OSError, SyntaxError, ValueError, RecursionError, MemoryError):
        return None
    names: set[str] = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            names.add(node.name)
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            names.add(node.id)
        elif isinstance(node, ast.Import | ast.ImportFrom):
            names.update(alias.asname or alias.name.partition(".")[0] for alias in node.names)
    return None if "*" in names or "__getattr__" in names else names


def may_take_kwargs(call: str, folder: Path) -> bool:
    """Returns False if a file below `folder` defines `module:function` without `**kwargs`."""
    module, _, function = call.partition(":")
    stem = folder.joinpath(*module.split("."))
    for path in (Path(f"{stem}.py"), stem / "__init__.py"):
        try:
            if fits_bundle(path):
                return function not in _functions_without_kwargs(path.read_bytes())
        except (OSError, SyntaxError, ValueError, RecursionError, MemoryError):
            break
    return True


@lru_cache(maxsize=16)
def _functions_without_kwargs(source: bytes) -> frozenset[str]:
    return frozenset(
        node.name
        for node in ast.parse(source).body
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and not node.args.kwarg
    )
