"""Finds functions that create workflows, and the files that call them. No file is run."""

from __future__ import annotations

import ast
from collections.abc import Collection, Iterator
from typing import NamedTuple

_DECLARING = frozenset({"workflow", "service", "model_service"})
_DEFINITION = ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef


class Usage(NamedTuple):
    #: Whether importing the file creates a workflow or service.
    declares: bool
    #: Its top-level functions and classes that create one when they are used.
    factories: frozenset[str]


def usage_of(tree: ast.AST, imported: Collection[str] = ()) -> Usage:
    """`imported`: the factories of the modules that the file imports."""
    renamed = {x.asname: x.name for x in ast.walk(tree) if isinstance(x, ast.alias) and x.asname}
    factories: set[str] = set()

    def creates(node: ast.AST) -> bool:
        called = [node.func] if isinstance(node, ast.Call) else getattr(node, "decorator_list", [])
        if any(renamed.get(name, name) in _DECLARING for name in map(_name, called)):
            return True
        name = _name(node)
        return name in factories or renamed.get(name, name) in imported

    top = list(_run_on_import(tree))
    defined = [x for x in top if isinstance(x, _DEFINITION)]
    while new := {
        each.name
        for each in defined
        if each.name not in factories
        if any(creates(node) for line in each.body for node in ast.walk(line))
    }:
        factories |= new
    return Usage(any(map(creates, top)), frozenset(factories))


def _name(node: ast.AST) -> str:
    if isinstance(node, ast.Name | ast.Attribute) and isinstance(node.ctx, ast.Load):
        return node.id if isinstance(node, ast.Name) else node.attr
    return ""


def _run_on_import(tree: ast.AST) -> Iterator[ast.AST]:
    """Yields all nodes outside of the bodies of functions and of `if __name__ == "__main__"`."""
    todo = [tree]
    while todo:
        yield (node := todo.pop())
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                todo += node.decorator_list
            case ast.If(
                test=ast.Compare(ast.Name("__name__"), [ast.Eq()], [ast.Constant("__main__")])
            ):
                todo += node.orelse
            case _:
                todo += ast.iter_child_nodes(node)
