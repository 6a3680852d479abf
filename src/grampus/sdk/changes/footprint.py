"""Collects the global state that a function mentions, also through the user's other functions."""

from __future__ import annotations

import ast
import os
import sys
from collections import deque
from collections.abc import Iterator, Mapping
from types import FunctionType, ModuleType
from typing import Any, NamedTuple

from grampus.domain.values.later_use import EACH, Steps, overlap
from grampus.sdk.changes.source import (
    bound_in,
    function_tree,
    known_steps,
    path_of,
    reads_in,
    step_of,
    through_aliases,
    writes_in,
)
from grampus.tasks.changes.objects import SCALARS, follow, is_memoized, is_record, is_users_file
from grampus.tasks.signatures.annotations import unwrapped

_MAX_FUNCTIONS = 200


class Variable(NamedTuple):
    """A global, or a part of one."""

    namespace: Mapping[str, Any]
    name: str
    steps: Steps

    @property
    def value(self) -> Any:
        return self.namespace.get(self.name)

    def overlaps(self, other: Variable) -> bool:
        has_same_name = self.namespace is other.namespace and self.name == other.name
        is_same = has_same_name or (type(self.value) not in SCALARS and self.value is other.value)
        return is_same and overlap(known_steps(self.steps), known_steps(other.steps))


class LibraryCall(NamedTuple):
    #: Such as `numpy.random.seed`.
    name: str
    node: ast.Call


class Footprint:
    def __init__(self, function: object = None, *, enters_tasks: bool = True) -> None:
        self.reads: list[Variable] = []
        self.writes: list[Variable] = []
        #: The calls of the methods of globals. The last step is the method's name.
        self.methods: list[Variable] = []
        self.library_calls: list[LibraryCall] = []
        #: The code that was read, with its globals.
        self.code: dict[ast.AST, dict[str, Any]] = {}
        self._enters_tasks = enters_tasks
        self._enter(unwrapped(function))

    def _enter(self, value: Any) -> None:
        if type(value).__name__ in ("TaskFunction", "WorkflowFunction") and self._enters_tasks:
            value = unwrapped(value)
        elif type(value) in (classmethod, staticmethod, FunctionType) or is_memoized(value):
            value = unwrapped(value)
        if type(value) is property:
            value = value.fget
        if type(value) is FunctionType and len(self.code) < _MAX_FUNCTIONS:
            if (tree := function_tree(value.__code__)) and tree not in self.code:
                self.add(tree, value.__globals__, {*value.__code__.co_freevars})

    def add(self, tree: ast.AST, namespace: dict[str, Any], hidden: set[str]) -> None:
        """Adds a piece of code. The names in `hidden` aren't globals there."""
        self.code[tree] = namespace
        scope = _Scope(namespace, hidden | bound_in(tree), dict(_imports_in(tree)))
        writes = map(scope.variable, through_aliases(writes_in(tree), tree))
        self.writes += filter(_is_plain_write, filter(None, writes))
        reads = list(filter(None, map(scope.variable, dict.fromkeys(reads_in(tree)))))
        self.reads += reads
        for node in ast.walk(tree):
            if isinstance(node, ast.Call) and (path := path_of(node.func)):
                if name := scope.library_name(path):
                    self.library_calls.append(LibraryCall(name, node))
                if name == "os.getenv" and node.args:
                    self.reads.append(Variable(vars(os), "environ", (step_of(node.args[0]),)))
                if called := scope.variable(path):
                    self.methods += [called] * bool(called.steps)
                    reads.append(called)
        for each in reads:
            self._enter(each.value)
            kind: Any = each.value if issubclass(type(each.value), type) else type(each.value)
            self._enter(vars(kind).get(each.steps[0] if each.steps else "__init__"))


class _Scope(NamedTuple):
    namespace: dict[str, Any]
    hidden: set[str]
    #: The dotted names of what the function imports itself.
    imports: dict[str, str]

    def variable(self, path: Steps) -> Variable | None:
        name, namespace, steps = str(path[0]), self.namespace, path[1:]
        if name in self.imports:
            name, *inner = self.imports[name].split(".")
            namespace, steps = sys.modules, (*inner, *steps)
        elif name in self.hidden:
            return None
        while type(module := namespace.get(name)) is ModuleType:
            is_environ = module is os and steps[:1] == ("environ",)
            if not steps or not (is_environ or is_users_file(vars(module).get("__file__"))):
                return None
            namespace, name, steps = vars(module), str(steps[0]), steps[1:]
        return None if namespace is sys.modules else Variable(namespace, name, steps)

    def library_name(self, path: Steps) -> str:
        name, value = str(path[0]), self.namespace.get(str(path[0]))
        if name in self.imports:
            start = self.imports[name]
        elif name in self.hidden:
            return ""
        elif issubclass(type(value), ModuleType):
            start = vars(value)["__name__"]
        else:
            modules = (each for each in _KNOWN if each in sys.modules and value is not None)
            home = next(
                (each for each in modules if vars(sys.modules[each]).get(name) is value), ""
            )
            start = home and f"{home}.{name}"
        return start and ".".join([start, *map(str, path[1:])])


#: The modules whose functions are also recognized after `from module import name`.
_KNOWN = ("os", "random", "numpy.random", "torch", "dotenv", "mlflow", "decimal")


def _imports_in(tree: ast.AST) -> Iterator[tuple[str, str]]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            for alias in node.names:
                top = alias.name.partition(".")[0]
                yield (alias.asname, alias.name) if alias.asname else (top, top)
        elif isinstance(node, ast.ImportFrom):
            for alias in node.names:
                yield alias.asname or alias.name, f"{node.module}.{alias.name}"


def _is_plain_write(variable: Variable) -> bool:
    """Returns False for `client.insert(row)` and the like, whose effect is outside the process."""
    return not variable.steps or is_changed_by(variable.value, variable.steps)


def is_changed_by(value: object, steps: Steps) -> bool:
    """Returns True if a write to `steps` changes the value itself."""
    owner = follow(value, steps[:-1])
    kind: Any = type(owner)
    if owner is os.environ or issubclass(kind, dict | list | set | deque) or hasattr(kind, "fit"):
        return True
    return steps[-1] != EACH and is_record(owner if issubclass(kind, type) else kind)
