"""Tells from the source whether the result of the current call is only passed to other calls.

Such a result can stay where it is. Whatever this module doesn't recognize counts as reading it.
"""

from __future__ import annotations

import ast
import linecache
import sys
from functools import lru_cache
from itertools import islice
from types import FrameType, ModuleType

from grampus.sdk.tracing.target import HasTarget

_Function = ast.FunctionDef | ast.AsyncFunctionDef
#: With these, code reads variables that it doesn't name. pandas does so in `query("a > @b")`, and
#: DuckDB for the tables in its SQL.
_REFLECTION = frozenset(
    "locals vars eval exec breakpoint set_trace f_locals query sql execute evaluate".split()
)


def is_only_passed_on() -> bool:
    """Asks about the call that the user's code is waiting for."""
    frame: FrameType | None = sys._getframe()
    while frame and str(frame.f_globals.get("__name__")).startswith("grampus."):
        frame = frame.f_back
    if frame is None:
        return False
    code = frame.f_code
    calls, parents = _parse("".join(linecache.getlines(code.co_filename)))
    call = calls.get(next(islice(code.co_positions(), frame.f_lasti // 2, None))[1::2])
    function = call
    while function is not None and not isinstance(function, _Function):
        function = None if isinstance(function, ast.ClassDef) else parents.get(function)
    if call is None or function is None:
        return False
    scope = _Scope(function, parents, frame)
    if not scope.is_task_call(call):
        return False  # As in `list(map(load, days))`.
    return scope.is_passed_on(parents[call] if isinstance(parents[call], ast.Await) else call)


@lru_cache(maxsize=16)
def _parse(source: str) -> tuple[dict[object, ast.AST], dict[ast.AST, ast.AST]]:
    """Returns the calls by the line and column of their end, and the parent of each node."""
    try:
        nodes = list(ast.walk(ast.parse(source)))
    except (SyntaxError, ValueError, RecursionError):
        return {}, {}
    return (
        {(n.end_lineno, n.end_col_offset): n for n in nodes if isinstance(n, ast.Call)},
        {child: node for node in nodes for child in ast.iter_child_nodes(node)},
    )


class _Scope:
    """A function, including its comprehensions and inner functions."""

    def __init__(
        self, function: ast.AST, parents: dict[ast.AST, ast.AST], frame: FrameType
    ) -> None:
        self._nodes, self._parents = list(ast.walk(function)), parents
        self._globals = frame.f_globals
        outermost = function
        while not isinstance(parents[outermost], ast.Module):
            outermost = parents[outermost]
        self._local_names = set(map(_bound_name, list(ast.walk(outermost))[1:]))

    def is_task_call(self, node: ast.AST) -> bool:
        if not isinstance(node, ast.Call):
            return False
        callee = node.func
        if isinstance(callee, ast.Attribute) and callee.attr in ("submit", "map"):
            callee = callee.value
        return issubclass(type(self._resolve(callee)), HasTarget)

    def _resolve(self, node: ast.expr) -> object:
        match node:
            case ast.Name(id=name) if name not in self._local_names:
                return self._globals.get(name)
            case ast.Attribute() if type(owner := self._resolve(node.value)) is ModuleType:
                return vars(owner).get(node.attr)
            case ast.Call(func=ast.Attribute(value=task, attr="options")):
                return self._resolve(task)
        return None

    def is_passed_on(self, node: ast.AST) -> bool:
        node = self._with_containers(node)
        match self._parents[node]:
            case ast.Expr():
                return True
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                return not any(self._may_read(each, name) for each in self._nodes)
        return self._is_argument(node)

    def _may_read(self, node: ast.AST, name: str) -> bool:
        match node:
            case ast.Name(ctx=ast.Load()) if node.id == name:
                return not self._is_argument(self._with_containers(node))
            case ast.Name(id=word) | ast.Attribute(attr=word):
                return word in _REFLECTION and not self.is_task_call(self._parents[node])
            case ast.AugAssign(target=ast.Name(id=changed)):
                return changed == name
            case ast.Global() | ast.Nonlocal():
                return name in node.names
        return False

    def _with_containers(self, node: ast.AST) -> ast.AST:
        """Returns the outermost literal, such as `[a, b]`, that merely holds the value."""
        parent = self._parents[node]
        is_value = isinstance(parent, ast.Dict) and any(
            key and value is node for key, value in zip(parent.keys, parent.values, strict=True)
        )
        is_held = is_value or isinstance(parent, ast.List | ast.Tuple)
        return self._with_containers(parent) if is_held else node

    def _is_argument(self, node: ast.AST) -> bool:
        parent = self._parents[node]
        if isinstance(parent, ast.keyword) and parent.arg:
            parent = self._parents[parent]
        return self.is_task_call(parent)


def _bound_name(node: ast.AST) -> object:
    match node:
        case ast.Name(ctx=ast.Store(), id=name) | ast.arg(arg=name) | ast.alias(asname=str(name)):
            return name
    return getattr(node, "name", None)
