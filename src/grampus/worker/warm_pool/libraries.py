"""The parts of a fork server that has imported only libraries. Each of its attempts imports the
user's module itself, from its own copy of the bundle, as a cold one does."""

from __future__ import annotations

import ctypes
import gc
import io
import os
import sys
import sysconfig
from collections.abc import Iterable
from contextlib import suppress
from pathlib import PurePath
from types import FunctionType, ModuleType

from grampus.domain.definition.import_path import import_path
from grampus.tasks.failure import one_line
from grampus.worker.warm_pool.import_watch import FileState, file_state

#: The modules that the fork server has imported.
_preloaded = set[str]()
_fflush = ctypes.CDLL(None).fflush
#: Values that hold nothing to close. Destructors and daemon threads may still read them.
_KEPT = (str, bytes, int, float, PurePath, ModuleType)


def import_libraries(imports: Iterable[str], bundle: str) -> str:
    """Runs the `imports` of `WarmLibraries`. Returns why attempts cannot share them, or ""."""
    if any(f"{path}/".startswith(f"{bundle}/") for path in sys.path):
        return "PYTHONPATH has a relative path"
    folders = list(filter(os.path.isdir, import_path(bundle, os.environ)))
    own = {name.removesuffix(".py") for folder in folders for name in os.listdir(folder)}
    sys.path[:0] = folders
    try:
        for target in imports:
            module, _, name = target.partition(":")
            __import__(module, fromlist=[name] if name else [])
    except BaseException as error:
        return one_line(error)
    finally:
        for folder in folders:
            sys.path.remove(folder)
    _preloaded.update(sys.modules)
    if hidden := sorted(own.intersection(sys.modules)):
        return f"the workflow has a file named like the module {hidden[0]}"
    return ""


def package_folders() -> dict[str, FileState]:
    """Returns the states of the folders that change when a package is installed or upgraded."""
    return {path: file_state(path) for path in map(sysconfig.get_path, ("purelib", "platlib"))}


def finalize_modules(folder: str | None) -> None:
    """Does what Python's exit does for the user's modules: it drops their variables, which closes
    the files and connections in them. The real exit would also take the libraries apart."""
    if not _preloaded:
        return  # This fork server has imported the user's module itself.
    namespaces = []
    for name, module in reversed(list(sys.modules.items())):
        if name in _preloaded:
            continue
        with suppress(AttributeError):
            variables = object.__getattribute__(module, "__dict__")
            if str(variables.get("__file__")).startswith(f"{folder}/"):
                namespaces.append(variables)
    # Functions and classes go last, because destructors call them.
    for kept in ((*_KEPT, FunctionType, type), _KEPT):
        for variables in namespaces:
            for variable in reversed(list(variables)):
                if not issubclass(type(variables.get(variable)), kept):
                    variables[variable] = None
        gc.collect()
    for each in gc.get_objects():  # Only those of this attempt: the others are frozen.
        if type(each) in (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom):
            with suppress(OSError, ValueError):
                each.flush()
    _fflush(None)
