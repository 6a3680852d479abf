"""Reads which names each statement at the top level of a module sets or changes."""

from __future__ import annotations

import ast
import linecache
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from functools import lru_cache

from grampus.system.syntax import dotted_name

Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass
class Outline:
    statements: list[ast.stmt] = field(default_factory=list)
    #: The statements that assign each name. "*" has those with `import *`.
    setters: dict[str, list[ast.stmt]] = field(default_factory=dict)
    #: Those that may change its value in place, as `CONFIG.update(...)` does.
    changers: dict[str, list[ast.stmt]] = field(default_factory=dict)
    #: All functions, by their first line.
    functions: dict[int, Function] = field(default_factory=dict)
    #: The lines in `at_publish()`.
    intended: set[int] = field(default_factory=set)


def outline_of(file: str) -> Outline:
    linecache.checkcache(file)
    return _parse("".join(linecache.getlines(file)))


def lines_of(node: ast.stmt | ast.expr) -> range:
    first = min(each.lineno for each in (node, *getattr(node, "decorator_list", ())))
    return range(first, (node.end_lineno or first) + 1)


def walk_executed(*roots: ast.AST) -> Iterator[ast.AST]:
    """Like `ast.walk`, but without the bodies of functions, and with `a.b.c` as one node."""
    todo = list(roots)
    while todo:
        yield (node := todo.pop())
        if isinstance(node, Function):
            todo += [*node.decorator_list, node.args]
        elif not isinstance(node, ast.Attribute) or not _is_path(node):
            todo += ast.iter_child_nodes(node)


def unread_lines(statement: ast.stmt, read: Collection[object]) -> set[int]:
    """Returns the lines of a class, a dict or a block that don't matter if only these of its
    attributes, keys or variables are read."""
    fields = list(_fields_of(statement))
    if not {key for key, _ in fields}.issuperset(read):
        return set()
    names = (each for each in ast.walk(statement) if isinstance(each, ast.Name))
    needed = {*read, *(each.id for each in names if isinstance(each.ctx, ast.Load))}
    used, unused = set[int](), set[int]()
    for key, value in fields:
        (used if key in needed else unused).update(lines_of(value))
    return unused - used


def _fields_of(statement: ast.stmt) -> Iterator[tuple[object, ast.expr]]:
    match statement:
        case ast.Assign([ast.Name()], ast.Dict(keys, values)) | ast.AnnAssign(
            ast.Name(), _, ast.Dict(keys, values)
        ):
            for key, value in zip(keys, values, strict=True):
                if isinstance(key, ast.Constant):
                    yield key.value, value
        case ast.ClassDef() | ast.If() | ast.Try():
            for each in walk_executed(statement):
                if isinstance(each, ast.Assign):
                    yield from ((dotted_name(target), each.value) for target in each.targets)
                elif isinstance(each, ast.AnnAssign) and each.value:
                    yield dotted_name(each.target), each.value


def variables_in(nodes: list[ast.AST]) -> set[str]:
    """Returns the environment variables that code may name, as `$NAME`."""
    if not any({"environ", "getenv"} & {*dotted_name(each).split(".")} for each in nodes):
        return set()
    return {
        f"${x.value}" for x in nodes if isinstance(x, ast.Constant) and isinstance(x.value, str)
    }


def _is_path(node: ast.expr) -> bool:
    return _is_path(node.value) if isinstance(node, ast.Attribute) else isinstance(node, ast.Name)


@lru_cache(maxsize=32)
def _parse(source: str) -> Outline:
    try:
        tree = ast.parse(source)
    except (SyntaxError, ValueError, RecursionError):
        return Outline()
    outline = Outline([each for each in tree.body if not _is_main_block(each)])
    for node in ast.walk(tree):
        if isinstance(node, Function):
            outline.functions[lines_of(node)[0]] = node
        if isinstance(node, Function | ast.With) and _is_intended(node):
            outline.intended.update(lines_of(node))
    helpers = {each.name: each for each in tree.body if isinstance(each, Function)}
    for statement in outline.statements:
        nodes = list(walk_executed(statement))
        assigned = {statement.name} if isinstance(statement, ast.ClassDef) else _assigned(nodes)
        changed = _changed(nodes)
        for call in nodes:
            if isinstance(call, ast.Call) and (helper := helpers.get(dotted_name(call.func))):
                inner = list(ast.walk(helper))
                assigned.update(*(each.names for each in inner if isinstance(each, ast.Global)))
                given = zip(helper.args.args, call.args, strict=False)
                outer = {param.arg: dotted_name(value) for param, value in given}
                changed |= {outer.get(x, x) for x in _changed(inner) - _assigned(inner)}
        changed |= variables_in(nodes) if not assigned and changed & {"os", "environ"} else set()
        for name in assigned:
            outline.setters.setdefault(name, []).append(statement)
        for name in changed:
            outline.changers.setdefault(name, []).append(statement)
    return outline


def _is_main_block(node: ast.stmt) -> bool:
    return isinstance(node, ast.If) and ast.unparse(node.test) == "__name__ == '__main__'"


def _is_intended(node: Function | ast.With) -> bool:
    marks = (
        node.decorator_list if isinstance(node, Function) else [x.context_expr for x in node.items]
    )
    names = (dotted_name(each.func) for each in marks if isinstance(each, ast.Call))
    return any(name.rpartition(".")[2] == "at_publish" for name in names)


def _assigned(nodes: list[ast.AST]) -> set[str]:
    found = set()
    private = {x for n in nodes if isinstance(n, ast.comprehension) for x in ast.walk(n.target)}
    for node in nodes:
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store) and node not in private:
            found.add(node.id)
        elif isinstance(node, Function | ast.ClassDef):
            found.add(node.name)
        elif isinstance(node, ast.ImportFrom):
            found.update(each.asname or each.name for each in node.names)
    return found


def _changed(nodes: list[ast.AST]) -> set[str]:
    found = set()
    for node in nodes:
        match node:
            case (
                ast.Expr(ast.Call(ast.Attribute(attr="shuffle") | ast.Name("shuffle"), [owner]))
                | ast.Expr(ast.Call(ast.Attribute(value=owner)))
                | ast.Attribute(value=owner, ctx=ast.Store())
                | ast.Subscript(value=owner, ctx=ast.Store())
            ):
                while isinstance(owner, ast.Attribute | ast.Subscript):
                    owner = owner.value
                found.add(dotted_name(owner))
    return found
