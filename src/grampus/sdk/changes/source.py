"""Reads which variables, and which parts of them, the user's source code mentions."""

from __future__ import annotations

import ast
import linecache
import warnings
from collections import Counter
from collections.abc import Iterable, Iterator
from functools import lru_cache
from types import CodeType

from grampus.domain.values.later_use import EACH, LENGTH, Steps
from grampus.tasks.changes.objects import is_users_file

Function = ast.FunctionDef | ast.AsyncFunctionDef
Comprehension = ast.ListComp | ast.SetComp | ast.DictComp | ast.GeneratorExp
#: Methods that change a collection without looking at its content, and those that do both.
_ADDING = frozenset({"append", "appendleft", "extend", "insert", "add", "update", "clear"})
_CHANGING = _ADDING | {
    "pop", "popleft", "popitem", "remove", "discard", "setdefault", "sort", "reverse", "fit",
    "partial_fit", "fit_transform",
}  # fmt: skip


def module_tree(file: object) -> ast.Module:
    """The tree is empty unless the file is the user's, and its source is available."""
    return _parse("".join(linecache.getlines(str(file))) if is_users_file(file) else "")


@lru_cache(maxsize=64)
def _parse(source: str) -> ast.Module:
    try:
        with warnings.catch_warnings(action="ignore"):  # The import has shown them.
            return ast.parse(source)
    except (SyntaxError, ValueError, RecursionError):
        return ast.Module([], [])


@lru_cache(maxsize=64)
def functions_in(tree: ast.Module) -> dict[int, Function]:
    """Returns the functions by their first line, outer ones first."""
    found = (node for node in ast.walk(tree) if isinstance(node, Function))
    return {min([node.lineno, *(d.lineno for d in node.decorator_list)]): node for node in found}


def function_tree(code: CodeType) -> Function | None:
    return functions_in(module_tree(code.co_filename)).get(code.co_firstlineno)


def path_of(node: ast.AST) -> Steps:
    """Returns `("a", "b", 0)` for `a.b[0]`, and () for an expression of another kind."""
    match node:
        case ast.Name(id=name):
            return (name,)
        case ast.Attribute(value=owner, attr=name):
            return (path := path_of(owner)) and (*path, name)
        case (
            ast.Subscript(value=owner, slice=key)
            | ast.Call(func=ast.Attribute(value=owner, attr="get"), args=[key, *_])
        ):
            return (path := path_of(owner)) and (*path, step_of(key))
        case ast.Call(func=ast.Name(id="len"), args=[owner]):
            return (path := path_of(owner)) and (*path, LENGTH)
    return ()


def step_of(key: ast.AST) -> str | int:
    match key:
        case ast.Constant(value=str() | int() as step) if not isinstance(step, bool):
            return step
    return EACH


def reads_in(node: ast.AST) -> Iterator[Steps]:
    """Yields the paths whose values the code reads."""
    children = list(ast.iter_child_nodes(node))
    if path := path_of(node):
        if not isinstance(getattr(node, "ctx", None), ast.Store | ast.Del):
            yield path
        children = [each.slice for each in ast.walk(node) if isinstance(each, ast.Subscript)]
        children += node.args if isinstance(node, ast.Call) and path[-1] != LENGTH else []
    elif isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
        only_adds = node.func.attr in _ADDING and path_of(node.func)
        children = [*([] if only_adds else [node.func.value]), *node.args, *node.keywords]
    elif isinstance(node, ast.AugAssign) and (path := path_of(node.target)):
        yield path
    elif isinstance(node, Function):
        children = [*node.body, *node.args.defaults]
    own = bound_in(node)
    for child in children:
        yield from (path for path in reads_in(child) if path[0] not in own)


def writes_in(node: ast.AST) -> Iterator[Steps]:
    """Yields the paths that the code assigns or visibly changes."""
    for each in ast.walk(node):
        if isinstance(getattr(each, "ctx", None), ast.Store | ast.Del):
            path = path_of(each)
        elif isinstance(each, ast.Call) and isinstance(each.func, ast.Attribute):
            path = path_of(each.func.value) if each.func.attr in _CHANGING else ()
            is_keyed = each.func.attr == "setdefault" and each.args
            path = path and (*path, step_of(each.args[0]) if is_keyed else EACH)
        else:
            continue
        if path:
            yield path


def through_aliases(paths: Iterable[Steps], scope: ast.AST) -> Iterator[Steps]:
    """After `db = CONFIG["db"]`, turns `db["host"]` into `CONFIG["db"]["host"]`. Only variables
    that are assigned once count."""
    nodes = list(ast.walk(scope))
    bound = Counter(n.id for n in nodes if isinstance(n, ast.Name) and type(n.ctx) is ast.Store)
    bound.update(n.arg for n in nodes if isinstance(n, ast.arg))
    aliases: dict[str | int, Steps] = {}
    for node in nodes:
        match node:
            case ast.Assign(targets=[ast.Name(id=name)], value=value) if bound[name] == 1:
                if (path := path_of(value)) and EACH not in path:  # A slice is a copy.
                    aliases[name] = path
    for path in paths:
        yield (*aliases[path[0]], *path[1:]) if path[1:] and path[0] in aliases else path


def bound_in(scope: ast.AST) -> set[str]:
    """Returns the local variables of a function or comprehension."""
    if isinstance(scope, Comprehension):
        nodes = [node for loop in scope.generators for node in ast.walk(loop.target)]
    elif isinstance(scope, Function | ast.Lambda):
        nodes = list(ast.walk(scope))
    else:
        return set()
    names = {node.arg for node in nodes if isinstance(node, ast.arg)}
    names |= {n.id for n in nodes if isinstance(n, ast.Name) and isinstance(n.ctx, ast.Store)}
    return names.difference(*(n.names for n in nodes if isinstance(n, ast.Global | ast.Nonlocal)))


def known_steps(path: Steps) -> Steps:
    """Cuts a path before its first computed key."""
    return path[: path.index(EACH)] if EACH in path else path
