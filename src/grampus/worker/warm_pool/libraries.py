"""The parts of a fork server that has imported only libraries. Each of its attempts imports the
user's module itself, from its own copy of the bundle, as a cold one does."""

from __future__ import annotations

import os
import re
import sys
import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib import import_module
from typing import Any

from grampus.domain.definition.import_path import import_path
from grampus.tasks.failure import one_line
from grampus.tasks.startup.libraries import FOLDER, SHARED, UNSAFE_RELEASES, package_of
from grampus.worker.warm_pool.pool_messages import AIRFLOW_SETTING, NO_BUNDLE
from grampus.worker.warm_pool.process_checks import (
    descriptors,
    has_native_threads,
    why_not_forkable,
)

#: If a package is loaded, most attempts would import these too, for their inputs and results.
_IMPORTED_ON_DEMAND = {
    "grampus": (
        "grampus.tasks.masking.masks",
        "grampus.tasks.startup.import_check",
        "grampus.tasks.startup.restart",
    ),
    "pyarrow": ("pyarrow.pandas_compat", "pyarrow.vendored.version"),
}


class Unshareable(Exception):
    """The installed version of a library can't be imported, or can't be forked."""

    def __init__(self, package: str) -> None:
        self.package = package


class LibraryImport:
    """Runs the `imports` of `WarmLibraries`, and records what they depend on."""

    def __init__(self, bundle: str) -> None:
        self._bundle = bundle
        folders = [] if bundle == NO_BUNDLE else import_path(bundle, os.environ)
        self._folders = list(filter(os.path.isdir, folders))
        self.variables_read: set[str] = set()
        #: The warning filters that each import has added.
        self.filters: dict[str, list[object]] = {}

    def run(self, imports: Sequence[str]) -> str:
        """Returns why attempts cannot share any of them, or "". Raises Unshareable."""
        if any(f"{path}/".startswith(f"{self._bundle}/") for path in sys.path):
            return "PYTHONPATH has a relative path"
        sys.path[:0] = self._folders
        before = descriptors()
        try:
            with _recording_variables(self.variables_read):
                for target in imports:
                    known = list(warnings.filters)
                    _import(target, before)
                    self.filters[target] = [x for x in warnings.filters if x not in known]
                _import_ahead_of_demand()
        finally:
            for folder in self._folders:
                sys.path.remove(folder)
        if "matplotlib" in sys.modules:  # It looks for `matplotlibrc` there.
            self.variables_read.add(FOLDER)
        return ""

    def find_hidden_module(self) -> str:
        """Returns a reason if the workflow has its own version of an imported module."""
        own = {name.removesuffix(".py") for each in self._folders for name in os.listdir(each)}
        hidden = sorted(own.intersection(sys.modules) - {"__main__"})
        return f"the workflow has a file named like the module {hidden[0]}" if hidden else ""


def find_unsafe_release() -> str:
    """Returns a reason if a release that fails the tests of forks has been imported, or ""."""
    for package, ranges in UNSAFE_RELEASES.items():
        version = str(getattr(sys.modules.get(package), "__version__", ""))
        release = tuple(map(int, re.findall(r"\d+", version)))
        if any(first <= release < end for first, end in ranges):
            return f"it imports {package} {version}, which isn't safe in a fork"
    return ""


def _import(target: str, before: set[int]) -> None:
    module, _, name = target.partition(":")
    package, count = package_of(target), len(sys.modules)
    config_folder = os.environb.get(b"MPLCONFIGDIR")
    try:
        __import__(module, fromlist=[name] if name else [])
    except BaseException:
        raise Unshareable(package) from None  # The attempt shows the error.
    if find_unsafe_release():
        raise Unshareable(package)
    if package in SHARED and len(sys.modules) > count:
        # Without a home, Matplotlib makes a temporary folder, which the first exit would delete.
        has_temporary_folder = os.environb.get(b"MPLCONFIGDIR") != config_folder
        if has_temporary_folder or why_not_forkable(before) or has_native_threads():
            raise Unshareable(package)


def _import_ahead_of_demand() -> None:
    for package, modules in _IMPORTED_ON_DEMAND.items():
        for module in modules if package in sys.modules else ():
            with suppress(ImportError):
                import_module(module)


@contextmanager
def _recording_variables(names: set[str]) -> Iterator[None]:
    """Adds each variable that Python code reads or sets."""
    environ: Any = os.environ
    encode = environ.encodekey

    def record(name: str) -> Any:
        key = encode(name)
        names.add(name)
        return key

    environ.encodekey = record
    try:
        yield
    finally:
        environ.encodekey = encode


def import_airflow() -> tuple[str, set[str]]:
    """Prepares Airflow for attempts. Returns why that failed or "", and the variables that it has
    read. That leaves out the thousands of names for Airflow's settings."""
    names: set[str] = set()
    try:
        from grampus.tasks.airflow.engine.driver import EXECUTION

        with _recording_variables(names):
            import_module(EXECUTION).warm_up()
    except BaseException as error:
        return one_line(error), set()
    return "", {name for name in names if not name.startswith(AIRFLOW_SETTING)}
