"""Finds the libraries that a fork server can import ahead of a Python task.

Importing a library early changes nothing if none of the user's code would have run before it. So
the source is followed in the order in which Python executes it, up to the first statement that
could affect an import, such as one that sets `os.environ`. Whatever is missed costs only time,
because the attempt runs all of the user's code itself.
"""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator, Sequence
from functools import lru_cache
from pathlib import Path

from grampus.worker.process.warden_messages import WarmLibraries

#: Slow libraries that work in a fork, and whose import doesn't depend on the attempt. Any other
#: library might remember the time, a random seed or the working directory.
_PRELOADED = frozenset(
    "numpy pandas scipy sklearn statsmodels pyarrow matplotlib seaborn sqlalchemy pydantic requests"
    " httpx yaml openpyxl boto3 botocore dateutil".split()
)
#: Libraries that each attempt imports itself, but that don't affect the import of those above.
_INDEPENDENT = frozenset("duckdb polars joblib tqdm psycopg psycopg2 pymysql pytz".split())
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


@lru_cache(maxsize=1024)
def libraries_of(bundle: str, call: str, folders: str = ".") -> WarmLibraries | None:
    """Returns what to import for the function `module:name`; None if that isn't worth a process.
    `folders` is the task's import path."""
    module, _, name = call.partition(":")
    reader, is_complete = _read_module(bundle, module, folders)
    imports = list(reader.imports)
    if is_complete:
        leading = reader.leading_imports.get((module, name), ())
        imports += [each for each in leading if _top(each) in _PRELOADED]
    if reader.is_cold or not any(_top(each) in _PRELOADED for each in imports):
        return None
    # One task and its workflow would never use the fork server.
    return WarmLibraries(tuple(dict.fromkeys(imports)), bundle, len(reader.leading_imports) > 2)


@lru_cache(maxsize=64)
def _read_module(bundle: str, module: str, folders: str) -> tuple[_Reader, bool]:
    reader = _Reader([Path(bundle, name) for name in folders.split(":")])
    try:
        return reader, reader.follow(module)
    except (OSError, SyntaxError, ValueError, RecursionError, MemoryError):
        return _Reader([]), False  # The attempt reports it.


class _Reader:
    """Follows the import of a module. Its methods return False where they have to stop."""

    def __init__(self, folders: list[Path]) -> None:
        self._folders = folders
        self._seen = set[str]()
        self._room = _MAX_SOURCE_BYTES
        #: Each is `module`, or `module:name` for `from module import name`.
        self.imports: list[str] = []
        #: The imports with which each function begins, by module and name.
        self.leading_imports: dict[tuple[str, str], list[str]] = {}
        self.is_cold = False

    def follow(self, target: str) -> bool:
        top = _top(target)
        if self._is_own(top):
            parts = target.replace(":", ".").split(".")
            return all(self._read(parts[:end]) for end in range(1, len(parts) + 1))
        if _is_preloadable(top):
            self.imports.append(target)
            return True
        return top in _INDEPENDENT

    def _is_own(self, top: str) -> bool:
        return bool(self._homes(top))

    def _homes(self, top: str) -> list[Path]:
        return [x for x in self._folders if (x / top).exists() or (x / f"{top}.py").exists()]

    def _read(self, parts: list[str]) -> bool:
        if len(homes := self._homes(parts[0])) != 1:
            return False
        module, base = ".".join(parts), homes[0].joinpath(*parts)
        path, package = base / "__init__.py", parts
        if not path.exists():
            path, package = base.with_suffix(".py"), parts[:-1]
        if module in self._seen or not path.exists():
            return True
        self._seen.add(module)
        self._room -= path.stat().st_size
        if self._room < 0:
            return False
        source = path.read_bytes()
        self.is_cold |= b"GRAMPUS_WARM" in source
        body = ast.parse(source).body
        for each in body:
            if isinstance(each, _Function):
                self.leading_imports[module, each.name] = list(self._leading(each, package))
        return self._execute(body, package)

    def _leading(self, function: _Function, package: list[str]) -> Iterator[str]:
        for statement in function.body[1 if ast.get_docstring(function) else 0 :]:
            if not isinstance(statement, ast.Import | ast.ImportFrom):
                return
            for target in _targets(statement, package):
                top = _top(target)
                if self._is_own(top) or not (_is_preloadable(top) or top in _INDEPENDENT):
                    return
                yield target

    def _execute(self, body: Sequence[ast.stmt], package: list[str]) -> bool:
        origins: dict[str, str] = {}
        for statement in body:
            if isinstance(statement, ast.Import | ast.ImportFrom):
                for alias, target in zip(
                    statement.names, _targets(statement, package), strict=True
                ):
                    if not self.follow(target):
                        return False
                    origins[alias.asname or alias.name] = target.replace(":", ".")
            elif not _is_harmless(statement, origins):
                return False
        return True


def _top(target: str) -> str:
    return target.partition(":")[0].partition(".")[0]


def _is_preloadable(top: str) -> bool:
    is_standard = top in sys.stdlib_module_names and top not in _ACTIVE
    return is_standard or top == "grampus" or top in _PRELOADED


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
