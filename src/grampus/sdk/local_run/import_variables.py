"""Finds the environment variables that the user's modules read when they were imported.

That was before `local()` could watch, so their source code has to tell.
"""

from __future__ import annotations

import ast
import linecache
import os
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import lru_cache
from importlib.util import resolve_name
from types import ModuleType

from grampus.system.syntax import dotted_name

_READERS = ("environ", "environ.get", "environ.setdefault", "getenv")


def read_on_import(module: ModuleType, names: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yields each of `names` that `module` or one of its imports read, with the file and line."""
    modules = [module]
    for each in modules:
        file = getattr(each, "__file__", None) or ""
        reads, imports = _scan("".join(linecache.getlines(file)), each.__package__)
        for name in names:
            if name in reads:
                yield name, f"{os.path.basename(file)}:{reads[name]}"
        modules += [sys.modules[n] for n in imports if _is_own(n) and sys.modules[n] not in modules]


def _is_own(name: str) -> bool:
    package = name.partition(".")[0]
    if package == "grampus" or package in sys.stdlib_module_names:
        return False
    file = str(getattr(sys.modules.get(name), "__file__", ""))
    return file.endswith(".py") and "site-packages" not in file and "dist-packages" not in file


@lru_cache(maxsize=512)
def _scan(source: str, package: str | None) -> tuple[dict[str, int], list[str]]:
    """Returns the line that reads each variable, and the names of the imported modules."""
    reads, imports = dict[str, int](), list[str]()
    with suppress(SyntaxError, ValueError, ImportError):
        for node in _run_on_import(ast.parse(source)):
            match node:
                case (
                    ast.Call(func=reader, args=[ast.Constant(str(name)), *_])
                    | ast.Subscript(value=reader, slice=ast.Constant(str(name)), ctx=ast.Load())
                ) if dotted_name(reader).endswith(_READERS):
                    reads.setdefault(name, node.lineno)
                case ast.Import():
                    imports += [each.name for each in node.names]
                case ast.ImportFrom():
                    parent = resolve_name("." * node.level + (node.module or ""), package)
                    imports += [parent, *(f"{parent}.{each.name}" for each in node.names)]
    return reads, imports


def _run_on_import(module: ast.Module) -> Iterator[ast.AST]:
    """Yields the module's top-level code, and that of the functions which it calls."""
    functions = {node.name: node for node in module.body if isinstance(node, ast.FunctionDef)}
    nodes: list[ast.AST] = [module]
    for node in nodes:
        yield node
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.Lambda():
                nodes.append(node.args)
            case ast.If(test=ast.Compare(left=ast.Name(id="__name__"))):
                pass
            case ast.Call(func=ast.Name(id=name)) if name in functions:
                nodes += [*functions.pop(name).body, *ast.iter_child_nodes(node)]
            case _:
                nodes += ast.iter_child_nodes(node)
