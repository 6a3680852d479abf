"""Finds the libraries that a fork server can import ahead of a Python task.

The source is followed in the order in which Python executes it. Importing a library early changes
nothing if only imports and definitions precede it. After any other statement, an attempt has to
check that (`tasks/startup/import_check.py`). Whatever is missed costs only time, because the
attempt runs all of the user's code itself.
"""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator, Sequence
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

from grampus.system.syntax import parse_in_thread
from grampus.system.team_files import is_team_path
from grampus.tasks.startup.libraries import SHARED, UNSHARED, package_of

#: Modules of the standard library that act when they are imported.
_ACTIVE = frozenset({"antigravity", "this", "idlelib"})
#: What can be called without any effect on a later import, with all that is below it.
_HARMLESS = (
    *("grampus.", "dataclasses.", "datetime.", "enum.", "functools.", "re.", "typing.", "os.path."),
    *("logging.getLogger.", "pathlib.Path.", "os.environ.get.", "os.getenv.", "time.time."),
)
#: The source is parsed on the event loop.
_MAX_SOURCE_BYTES = 256 * 1024
_Function = ast.FunctionDef | ast.AsyncFunctionDef


class SourceImports(NamedTuple):
    """Each import is `module`, or `module:name` for `from module import name`."""

    imports: tuple[str, ...]
    #: Those that none of the user's code precedes.
    leading: tuple[str, ...]
    #: Whether other code precedes a library, or may import one.
    needs_check: bool
    #: Whether there are several tasks. One task and its workflow would never use a fork server.
    is_shared: bool
    #: Whether it names `sys.executable`, which differs between attempts.
    names_python: bool = False


@lru_cache(maxsize=1024)
def find_imports(
    bundle: str, call: str, folders: str = ".", first: str = ""
) -> SourceImports | None:
    """Returns what to import for the function `module:name`, or None if its module opts out.
    `folders` is the task's import path, and `first` a module that it imports before its own."""
    module, _, name = call.partition(":")
    reader = _read_module(bundle, (first or module, module), folders)
    if reader is None or reader.is_cold:
        return None
    in_function = reader.leading_imports.get((module, name), ())
    imports = reader.imports + [each for each in in_function if package_of(each) in SHARED]
    leading = imports[: reader.leading_count]
    later = imports[len(leading) :]
    return SourceImports(
        tuple(dict.fromkeys(imports)),
        tuple(dict.fromkeys(leading)),
        reader.has_unseen_imports
        or any(package_of(each) in SHARED and each not in leading for each in later),
        len(reader.leading_imports) > 2,
        reader.names_python,
    )


@lru_cache(maxsize=64)
def _read_module(bundle: str, modules: tuple[str, ...], folders: str) -> _Reader | None:
    if is_team_path(bundle) and any(name.startswith("/") for name in folders.split(":")):
        return None  # The team may not see what the worker finds there.
    reader = _Reader([Path(bundle, name) for name in folders.split(":")])
    try:
        for module in dict.fromkeys(modules):
            reader.follow(module)
    except (OSError, SyntaxError, ValueError, RecursionError, MemoryError):
        return None  # The attempt reports it.
    return reader


class _Reader:
    """Follows the import of a module."""

    def __init__(self, folders: list[Path]) -> None:
        self._folders = folders
        self._seen = set[str]()
        self._room = _MAX_SOURCE_BYTES
        #: Each is `module`, or `module:name` for `from module import name`.
        self.imports: list[str] = []
        #: The imports with which each function begins, by module and name.
        self.leading_imports: dict[tuple[str, str], list[str]] = {}
        self.is_cold = self.names_python = False
        #: How many imports precede the first statement that could affect one, if there is any.
        self.leading_count: int | None = None
        self.has_unseen_imports = False

    def follow(self, target: str) -> None:
        top = package_of(target)
        if self._is_own(top):
            parts = target.replace(":", ".").split(".")
            for end in range(1, len(parts) + 1):
                self._read(parts[:end])
        elif top in UNSHARED:
            self.imports += UNSHARED[top]
        elif not _is_preloadable(top):
            self._on_other_code(may_import=True)
        elif self.leading_count is None or top not in sys.stdlib_module_names:
            self.imports.append(target)

    def _on_other_code(self, may_import: bool) -> None:
        self.has_unseen_imports |= may_import
        if self.leading_count is None:
            self.leading_count = len(self.imports)

    def _is_own(self, top: str) -> bool:
        return bool(self._homes(top))

    def _homes(self, top: str) -> list[Path]:
        return [x for x in self._folders if (x / top).exists() or (x / f"{top}.py").exists()]

    def _read(self, parts: list[str]) -> None:
        if len(homes := self._homes(parts[0])) != 1:
            self._on_other_code(may_import=True)
            return
        module, base = ".".join(parts), homes[0].joinpath(*parts)
        path, package = base / "__init__.py", parts
        if not path.exists():
            path, package = base.with_suffix(".py"), parts[:-1]
        if module in self._seen or not path.exists():
            return
        self._seen.add(module)
        self._room -= path.stat().st_size
        if self._room < 0:
            self._on_other_code(may_import=True)
            return
        source = path.read_bytes()
        self.is_cold |= b"GRAMPUS_WARM" in source
        self.names_python |= b"sys.executable" in source
        body = parse_in_thread(source).body
        for each in body:
            if isinstance(each, _Function):
                self.leading_imports[module, each.name] = list(self._leading(each, package))
        self._execute(body, package)

    def _leading(self, function: _Function, package: list[str]) -> Iterator[str]:
        for statement in function.body[1 if ast.get_docstring(function) else 0 :]:
            if not isinstance(statement, ast.Import | ast.ImportFrom):
                return
            for target in _targets(statement, package):
                top = package_of(target)
                if self._is_own(top) or not (_is_preloadable(top) or top in UNSHARED):
                    return
                yield target

    def _execute(self, body: Sequence[ast.stmt], package: list[str]) -> None:
        origins: dict[str, str] = {}
        for statement in body:
            if isinstance(statement, ast.Import | ast.ImportFrom):
                for alias, target in zip(
                    statement.names, _targets(statement, package), strict=True
                ):
                    self.follow(target)
                    origins[alias.asname or alias.name] = target.replace(":", ".")
            elif not _is_harmless(statement, origins):
                nodes = ast.walk(statement)
                self._on_other_code(any(isinstance(x, ast.Import | ast.ImportFrom) for x in nodes))


def _is_preloadable(top: str) -> bool:
    is_standard = top in sys.stdlib_module_names and top not in _ACTIVE
    return is_standard or top == "grampus" or top in SHARED


def _targets(statement: ast.Import | ast.ImportFrom, package: list[str]) -> list[str]:
    if isinstance(statement, ast.Import):
        return [alias.name for alias in statement.names]
    parents = package[: len(package) - statement.level + 1] if statement.level else []
    module = ".".join(filter(None, [*parents, statement.module]))
    return [f"{module}:{alias.name}" for alias in statement.names]


def _is_harmless(statement: ast.stmt, origins: dict[str, str]) -> bool:
    """Returns True if a statement only defines names. `origins` has the full names of imports."""
    evaluated: list[ast.AST]
    called: list[ast.expr] = []
    match statement:
        case ast.FunctionDef() | ast.AsyncFunctionDef():
            evaluated, called = [statement.args], statement.decorator_list
        case ast.ClassDef(bases=[], keywords=[]):
            if not all(_is_harmless(each, origins) for each in statement.body):
                return False
            evaluated, called = [], statement.decorator_list
        case ast.Assign(targets=[ast.Name()]) | ast.AnnAssign(target=ast.Name()):
            evaluated = [statement]
        case ast.Expr(value=ast.Constant()) | ast.Pass():
            return True
        case ast.If(orelse=[]):
            return ast.unparse(statement.test) in ("__name__ == '__main__'", "TYPE_CHECKING")
        case _:
            return False
    nodes = [node for each in (*evaluated, *called) for node in ast.walk(each)]
    functions = [each for each in called if not isinstance(each, ast.Call)]
    functions += [node.func for node in nodes if isinstance(node, ast.Call)]
    for function in functions:
        first, dot, rest = ast.unparse(function).partition(".")
        if not f"{origins.get(first, '')}{dot}{rest}.".startswith(_HARMLESS):
            return False
    return True
