"""Imports a user's Python file to read its workflows, and restores the state of this process."""

from __future__ import annotations

import contextlib
import importlib
import sys
from collections.abc import Iterator, Sequence
from os.path import isfile
from pathlib import Path
from types import ModuleType

from grampus.errors import Problem
from grampus.sdk.flow import exception_problem
from grampus.sdk.loading.packages import (
    ModuleLocation,
    imported_modules,
    is_installed,
    missing_module_advice,
)
from grampus.sdk.tracing.trace import display_path
from grampus.system.text_files import python_fault


@contextlib.contextmanager
def importing(
    folder: Path, location: ModuleLocation, shared: Sequence[Path] = ()
) -> Iterator[None]:
    """Lets imports find the user's modules: first those of `folder`, and last those around the file
    to run, which is at `location`. At the end, `sys.path` and `sys.modules` are restored.
    `shared`: the module folders of its project, which come before installed packages.

    What the modules print goes to stderr, because stdout is for the output of the command.
    """
    own = location.package.partition(".")[0]
    tops = {name.partition(".")[0] for name in list(sys.modules)}
    covered = {top for top in tops if top == own or any(_covers(f, top) for f in (folder, *shared))}
    loaded = list(sys.modules.items()) if covered else []
    hidden = {name: module for name, module in loaded if name.partition(".")[0] in covered}
    for name in hidden:
        del sys.modules[name]
    path, silent = list(sys.path), sys.dont_write_bytecode
    before = set(sys.modules)
    sys.path[:0] = map(str, [folder, *([location.root] if own else []), *shared])
    sys.path += [str(root) for root in location.extra_roots if str(root) not in sys.path]
    sys.dont_write_bytecode = True
    importlib.invalidate_caches()
    try:
        with contextlib.redirect_stdout(sys.stderr):
            yield
    finally:
        # This comes before `sys.path` is restored: the paths of namespace packages depend on it.
        new = {name: sys.modules[name] for name in set(sys.modules) - before}
        inside = {n for n, m in new.items() if any(_below(f, m) for f in (folder, *shared))}
        others = {name.partition(".")[0] for name in new.keys() - inside}
        travelling = {top for top in others if location.find_module(top)}
        theirs = [name for name in new if name in inside or name.partition(".")[0] in travelling]
        sys.path[:] = path
        sys.dont_write_bytecode = silent
        for name in theirs:
            del sys.modules[name]
        sys.modules.update(hidden)


def _covers(folder: Path, top: str) -> bool:
    """Returns True if `folder` has a module with the name of the loaded module `top`."""
    if top in sys.stdlib_module_names or top in ("grampus", "__main__"):
        return False
    return isfile(f"{folder}/{top}.py") or isfile(f"{folder}/{top}/__init__.py")


def _below(folder: Path, module: ModuleType) -> bool:
    """Returns True if `module` is one of the user's, from a file below `folder`."""
    file = getattr(module, "__file__", None)
    if file is not None:
        return Path(file).is_relative_to(folder) and not is_installed(file)
    paths = [Path(path) for path in getattr(module, "__path__", ())]
    return any(path.is_relative_to(folder) for path in paths) and not any(map(is_installed, paths))


def run_file(path: Path, location: ModuleLocation) -> tuple[ModuleType | None, list[Problem]]:
    """Runs the file `path` as the module `location.name`, and returns it. If that fails, returns
    None and the problems.

    Call it within `importing`.
    """
    file, name = display_path(str(path)), location.name
    if name in sys.stdlib_module_names or name == "grampus":
        text = f"a file of this name hides the module `{name}`: rename it"
        return None, [Problem(text, file)]
    try:
        data = path.read_bytes()
        if fault := python_fault(data, file):
            return None, [fault]
        code = compile(data, str(path), "exec", dont_inherit=True)
    except OSError as error:
        return None, [Problem(f"cannot be read: {error.strerror}", file)]
    except SyntaxError as error:
        return None, [Problem(f"{type(error).__name__}: {error.msg}", file, error.lineno or None)]
    except (ValueError, RecursionError) as error:
        return None, [Problem(f"is not valid Python: {error}", file)]
    module = ModuleType(name)
    module.__file__ = str(path)
    try:
        module.__package__ = location.package
        if location.package:
            importlib.import_module(location.package)
        sys.modules[name] = module
        exec(code, module.__dict__)
    except SystemExit:
        return None, [Problem("ends the process while it is imported (SystemExit)", file)]
    except Exception as error:
        return None, [_failure(error, path, location)]
    return module, []


def _encoding_fault(error: Exception, path: Path) -> Problem | None:
    """Returns the problem of a module with a wrong encoding that `path` imports. Python does not
    name the file in its error if that contains NUL characters."""
    # Before Python 3.11.4, NUL characters cause a ValueError.
    if not isinstance(error, SyntaxError) and "null bytes" not in str(error):
        return None
    named = error.filename if isinstance(error, SyntaxError) else None
    beside = [path.parent / f"{name.replace('.', '/')}.py" for name in imported_modules(path)]
    for file in [Path(named)] if named else beside:
        if file.is_file() and (fault := python_fault(file.read_bytes(), display_path(str(file)))):
            return fault
    return None


def _failure(error: Exception, path: Path, location: ModuleLocation) -> Problem:
    """Returns an exception of the import of `path` as a problem, at the innermost line of the
    user's files."""
    if isinstance(error, SyntaxError | ValueError) and (fault := _encoding_fault(error, path)):
        return fault
    problem = exception_problem(error, location.root)
    place = (problem.file, problem.line) if problem.file else (display_path(str(path)), None)
    what_to_do = (
        missing_module_advice(error.name or "", path)
        if isinstance(error, ModuleNotFoundError)
        else ""
    )
    if "beyond top-level package" in problem.message:
        what_to_do = ": put an empty __init__.py into each folder of the package"
    return Problem(f"cannot be imported: {problem.message}{what_to_do}", *place)
