"""Finds the statements whose values only reach a log, such as a duration. No graph has them."""

from __future__ import annotations

import ast
from collections.abc import Collection, Iterator

_LOGGING = frozenset(
    "debug info warning warn error exception critical success basicConfig addHandler setFormatter"
    " FileHandler RotatingFileHandler TimedRotatingFileHandler".split()
)
#: These only compute a value from their arguments.
_COMPUTING = frozenset(
    "str repr int float round len divmod format join now timedelta strftime Path with_name"
    " getLogger".split()
)
_CHOICES = ast.IfExp | ast.BoolOp | ast.NamedExpr | ast.comprehension | ast.Lambda


def logging_statements(tree: ast.AST) -> set[ast.stmt]:
    return {
        node
        for node in ast.walk(tree)
        if isinstance(node, ast.Expr) and any(map(_is_logging, ast.walk(node))) and _is_plain(node)
    }


def with_their_variables(tree: ast.AST, logging: Collection[ast.stmt]) -> set[ast.stmt]:
    """Adds the assignments of the local variables that nothing else reads."""
    found = set(logging)
    for function in ast.walk(tree):
        if not isinstance(function, ast.FunctionDef):
            continue
        assigned = dict(_assignments(function))
        while True:
            read = set(_names_outside(function, {*logging, *assigned}))
            unread = {node: name for node, name in assigned.items() if name not in read}
            if len(unread) == len(assigned):
                break
            assigned = unread
        found.update(assigned)
    return found


def own_lines(tree: ast.AST, statements: Collection[ast.stmt]) -> set[int]:
    """Returns the lines of the statements, except those that have other calls too."""
    lines = {line for x in statements for line in range(x.lineno, (x.end_lineno or 0) + 1)}
    calls = (node for node in _outside(tree, statements) if isinstance(node, ast.Call))
    return lines - {call.lineno for call in calls}


def _assignments(function: ast.FunctionDef) -> Iterator[tuple[ast.stmt, str]]:
    classes = [node for node in ast.walk(function) if isinstance(node, ast.ClassDef)]
    for node in _outside(function, classes):
        match node:
            case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)) if _is_plain(node):
                yield node, name


def _names_outside(tree: ast.AST, skipped: Collection[ast.stmt]) -> Iterator[str]:
    for node in _outside(tree, skipped):
        if isinstance(node, ast.Name):
            yield node.id
        elif isinstance(node, ast.Global | ast.Nonlocal):
            yield from node.names


def _outside(tree: ast.AST, skipped: Collection[ast.stmt]) -> Iterator[ast.AST]:
    todo = [tree]
    while todo:
        if (node := todo.pop()) not in skipped:
            yield node
            todo += ast.iter_child_nodes(node)


def _is_logging(node: ast.AST) -> bool:
    match node:
        case ast.Call(ast.Name("print")) | ast.Call(ast.Attribute(ast.Name("logger"), "add")):
            return True
        case ast.Call(ast.Attribute(attr=name)):
            return name in _LOGGING
        case ast.Call(ast.Name(name)):
            return name in _LOGGING and name.endswith("Handler")
    return False


def _is_plain(statement: ast.stmt) -> bool:
    """Returns False if a value may decide something, or reach a call that keeps it."""
    for node in ast.walk(statement):
        if isinstance(node, _CHOICES):
            return False
        if isinstance(node, ast.Call) and not _is_logging(node):
            name = getattr(node.func, "attr", None) or getattr(node.func, "id", None)
            given = [*node.args, *(each.value for each in node.keywords)]
            if name not in _COMPUTING and not all(isinstance(x, ast.Constant) for x in given):
                return False
    return True
