"""Finds the code that ran on import and that a graph depends on, by following names.

Workers import a module again, so a constant that only tasks use is never frozen.
"""

from __future__ import annotations

import ast
import inspect
import sys
from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import cache
from importlib.util import resolve_name
from pathlib import PurePath
from types import CodeType, FunctionType, ModuleType
from typing import Any, NamedTuple

from grampus.sdk.tracing.frozen_values.outline import (
    Function,
    lines_of,
    outline_of,
    unread_lines,
    variables_in,
    walk_executed,
)
from grampus.system.syntax import dotted_name
from grampus.tasks.effects.causes import LOGGERS
from grampus.tasks.effects.kinds import Effect, Place
from grampus.tasks.effects.own_files import OwnFiles

Globals = dict[str, Any]
_END = sys.maxsize
_TASKS = "grampus.sdk.declare"
_CACHED = type(cache(len))


class CallSite(NamedTuple):
    node: ast.Call
    file: str
    names: Globals


class UsedLines:
    def __init__(self, own: OwnFiles) -> None:
        self._own = own
        self._seen: set[object] = set()
        self._todo: list[tuple[ast.stmt, str, Globals]] = []
        #: The lines of all statements at the top level that were reached.
        self._statements: set[Place] = set()
        #: The calls in them, and in the user's functions that they call.
        self.calls: list[CallSite] = []
        #: The calls of functions with `@cache`, whose result may come from any earlier statement.
        self._cached: set[Place] = set()
        #: The attributes or keys that are read from what a statement sets. None stands for all.
        self._fields: dict[tuple[str, ast.stmt], set[object]] = {}

    def select(self, on_import: Iterable[Effect], inferred: Iterable[Effect]) -> list[Effect]:
        """Returns the effects that the graph depends on. `inferred` has those of `calls`."""
        reached = (
            each
            for each in on_import
            if each.statement in self._statements or each.place in self._cached
        )
        unread = {
            Place(file, line)
            for (file, statement), fields in self._fields.items()
            for line in unread_lines(statement, fields)
        }
        return [each for each in (*reached, *inferred) if each.place not in unread]

    def add_statement_at(self, place: Place, names: Globals) -> None:
        if not self._own.is_module(str(names.get("__name__")), place.file):
            return
        for statement in outline_of(place.file).statements:
            if place.line in lines_of(statement):
                self._todo.append((statement, place.file, names))
        self._follow_statements()

    def add_function(self, code: CodeType, names: Globals) -> None:
        """Adds what a function uses that ran while the graph was built."""
        self._follow_body(code, names, ran_on_import=False)
        for inner in code.co_consts:
            if isinstance(inner, CodeType):
                self.add_function(inner, names)
        self._follow_statements()

    def _follow_statements(self) -> None:
        while self._todo:
            statement, file, names = self._todo.pop()
            if self._is_new((file, statement.lineno, statement.col_offset)):
                parts = _published_parts(statement, names)
                self._statements.update(Place(file, x) for part in parts for x in lines_of(part))
                nodes = _unmarked(walk_executed(*parts), file)
                self._follow_names(nodes, names, _loop_variables(nodes), statement.lineno)
                if isinstance(statement, ast.ClassDef):
                    nodes = _outside_lambdas(nodes)
                self._follow_calls(nodes, file, names)

    def _follow_body(self, code: CodeType, names: Globals, ran_on_import: bool) -> None:
        file = code.co_filename
        if not self._own.is_module(str(names.get("__name__")), file):
            return
        function = outline_of(file).functions.get(code.co_firstlineno)
        if function is None or not self._is_new((file, code, ran_on_import)):
            return
        nodes = _unmarked(walk_executed(*function.body), file)
        hidden = {*code.co_varnames, *code.co_cellvars, *code.co_freevars, *_loop_variables(nodes)}
        modules: Globals = {}
        for node in nodes:
            if isinstance(node, ast.Import):
                for each in node.names:
                    name = each.name if each.asname else each.name.partition(".")[0]
                    modules[each.asname or name] = sys.modules.get(name)
            elif isinstance(node, ast.ImportFrom):
                source = _source_of(node, names)
                for each in node.names:
                    self._follow_name(each.name, source, _END)
                    if isinstance(source.get(each.name), ModuleType):
                        modules[each.asname or each.name] = source[each.name]
        self._follow_names(nodes, names | modules, hidden - modules.keys(), _END)
        if ran_on_import:
            self._follow_calls(nodes, file, names | dict.fromkeys(hidden) | modules)

    def _follow_calls(self, nodes: list[ast.AST], file: str, names: Globals) -> None:
        for node in nodes:
            if isinstance(node, ast.Call):
                self.calls.append(CallSite(node, file, names))
                called = look_up(dotted_name(node.func), names)
                if issubclass(type(called), type):
                    called = inspect.getattr_static(called, "__init__")
                if isinstance(called, FunctionType):
                    self._follow_body(called.__code__, called.__globals__, ran_on_import=True)

    def _follow_names(
        self, nodes: list[ast.AST], names: Globals, hidden: Collection[str], line: int
    ) -> None:
        for variable in variables_in(nodes):
            self._follow_name(variable, names, line)
        updated = {each.target for each in nodes if isinstance(each, ast.AugAssign)}
        keys = {
            each.value: each.slice.value
            for each in nodes
            if isinstance(each, ast.Subscript) and isinstance(each.slice, ast.Constant)
        }
        for node in nodes:
            if not isinstance(node, ast.Name | ast.Attribute):
                continue
            name, *attributes = dotted_name(node).split(".")
            if name in hidden or not (isinstance(node.ctx, ast.Load) or node in updated):
                continue
            scope = names
            while attributes and type(scope.get(name)) is ModuleType:
                scope, name = scope[name].__dict__, attributes.pop(0)
            field: object = None if attributes else keys.get(node)
            if attributes and type(scope.get(name)) is not dict:
                field = attributes[0]
            self._follow_name(name, scope, line if scope is names else _END, field)

    def _follow_name(self, name: str, names: Globals, line: int, field: object = None) -> None:
        """Adds the statements that made the value which `name` had at `line`. `field` is the only
        attribute or key that is read from it, if any."""
        file, kind = str(names.get("__file__")), type(names.get(name))
        if not self._own.is_module(str(names.get("__name__")), file):
            return
        if kind.__module__.partition(".")[0] in LOGGERS:
            return
        if not self._is_new((file, name, line, field)):
            return
        if kind is _CACHED and isinstance(function := names[name].__wrapped__, FunctionType):
            self._follow_cached(function)
        outline = outline_of(file)
        setters = outline.setters.get(name) or outline.setters.get("*", [])
        changers = [] if issubclass(kind, PurePath | ModuleType) else outline.changers.get(name, [])
        earlier = (each for each in (*setters, *changers) if each.lineno <= line)
        for statement in sorted(earlier, key=lambda each: -each.lineno):
            self._todo.append((statement, file, names))
            is_block = isinstance(statement, ast.If | ast.Try)
            self._fields.setdefault((file, statement), set()).add(name if is_block else field)
            for node in walk_executed(statement):
                if isinstance(node, ast.ImportFrom):
                    self._follow_import(node, name, names, field)
            if statement.lineno < line and _replaces(statement, name):
                break

    def _follow_cached(self, function: FunctionType) -> None:
        known = len(self.calls)
        self._follow_body(function.__code__, function.__globals__, ran_on_import=True)
        for call in self.calls[known:]:
            self._cached.update(Place(call.file, line) for line in lines_of(call.node))

    def _follow_import(
        self, node: ast.ImportFrom, name: str, names: Globals, field: object
    ) -> None:
        for each in node.names:
            if (each.asname or each.name) in (name, "*"):
                original = each.name if each.asname else name
                self._follow_name(original, _source_of(node, names), _END, field)

    def _is_new(self, key: object) -> bool:
        is_new = key not in self._seen
        self._seen.add(key)
        return is_new


def look_up(name: str, names: Globals) -> object:
    """Returns what a dotted name means. It skips instances, whose properties would run."""
    first, *attributes = name.split(".")
    found = names.get(first)
    for each in attributes:
        is_plain = issubclass(type(found), ModuleType | type)
        is_present = is_plain and inspect.getattr_static(found, each, None) is not None
        found = getattr(found, each, None) if is_present else None
    return found


def _published_parts(statement: ast.stmt, names: Globals) -> list[ast.stmt | ast.expr]:
    """A task's options go into the graph, but workers compute its defaults again."""
    if isinstance(statement, Function) and type(names.get(statement.name)).__module__ == _TASKS:
        return [*statement.decorator_list]
    return [statement]


def _outside_lambdas(nodes: list[ast.AST]) -> list[ast.AST]:
    """In a class, a lambda makes a field's default later on."""
    inside = {x for each in nodes if isinstance(each, ast.Lambda) for x in ast.walk(each.body)}
    return [each for each in nodes if each not in inside]


def _unmarked(nodes: Iterable[ast.AST], file: str) -> list[ast.AST]:
    """Leaves out the code in `at_publish()`."""
    intended = outline_of(file).intended
    return [each for each in nodes if getattr(each, "lineno", 0) not in intended]


def _source_of(node: ast.ImportFrom, names: Globals) -> Globals:
    with suppress(ImportError, KeyError, TypeError):
        name = resolve_name("." * node.level + (node.module or ""), names.get("__package__"))
        return vars(sys.modules[name])
    return {}


def _replaces(statement: ast.stmt, name: str) -> bool:
    return isinstance(statement, ast.Assign) and name in map(dotted_name, statement.targets)


def _loop_variables(nodes: Iterable[ast.AST]) -> set[str]:
    """Returns the targets of `for` and `with`. Unrelated statements often reuse their names."""
    targets: list[ast.AST] = []
    for node in nodes:
        if isinstance(node, ast.For | ast.comprehension):
            targets += ast.walk(node.target)
        elif isinstance(node, ast.withitem) and node.optional_vars:
            targets += ast.walk(node.optional_vars)
    return {each.id for each in targets if isinstance(each, ast.Name)}
