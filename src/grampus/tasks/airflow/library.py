"""Imports Airflow so that it ignores any installation of Airflow on the worker."""

from __future__ import annotations

import atexit
import importlib
import importlib.metadata
import os
import sys
import tempfile
import warnings
from contextlib import suppress
from functools import cache
from pathlib import Path

from grampus.domain.airflow.facts import IMPORTS_VARIABLE, Settings
from grampus.domain.airflow.own_sections import add_sections
from grampus.domain.airflow.versions import why_unsupported, why_wrong_python
from grampus.tasks.failure import TaskFailure

#: What the runner imports, and Airflow doesn't require.
_RUNNER_PACKAGES = ("cloudpickle", "cronsim", "msgspec")


@cache
def version() -> str:
    for package in ("apache-airflow-core", "apache-airflow"):
        try:
            return importlib.metadata.version(package)
        except importlib.metadata.PackageNotFoundError:
            continue
    raise TaskFailure("Airflow isn't installed: add apache-airflow to your dependencies")


def is_airflow_2() -> bool:
    return version().startswith("2.")


def is_before(major: int, minor: int) -> bool:
    return tuple(map(int, version().split(".")[:2])) < (major, minor)


def check_version(settings: Settings) -> None:
    """Raises TaskFailure if the DAGs can't run on this Airflow, or Airflow on this Python."""
    text = why_unsupported(version(), settings.airflow, settings.untested)
    if text := text or why_wrong_python(version(), sys.version_info[:2]):
        raise TaskFailure(text)


def hide_worker_packages() -> None:
    """Leaves only the project's packages on the path.

    An environment falls back on the dependencies of the worker's Grampus. Airflow 2 uses pydantic
    and others if it finds them, and the worker's versions don't work with its old libraries."""
    links = [
        each
        for each in sys.path
        if Path(each).name.startswith("packages-") and Path(each, "grampus").is_symlink()
    ]
    if links:
        for name in _RUNNER_PACKAGES:
            with suppress(ImportError):
                importlib.import_module(name)
        sys.path[:] = [each for each in sys.path if each not in links]


def import_from(root: Path, settings: Settings) -> None:
    """Adds the project's folders to the path. As in Airflow, installed packages come first: a DAG
    file may be named like one."""
    names = (*settings.paths, "config", settings.plugins, settings.dags, ".")
    folders = [str(root / name) for name in names if name]
    sys.path[:] = [*(each for each in sys.path if each not in folders), *folders]


def load_airflow_3() -> None:
    with tempfile.TemporaryDirectory() as home:
        os.environ["AIRFLOW_HOME"] = home
        os.environ.pop("AIRFLOW_CONFIG", None)
        from airflow import settings
        from airflow.sdk.log import configure_logging

        configure_logging()
    atexit.unregister(settings.dispose_orm)
    # Nothing may be imported from a folder that anybody could create again.
    sys.path[:] = [each for each in sys.path if not each.startswith(home)]
    settings.PLUGINS_FOLDER = os.devnull


def add_own_sections() -> None:
    """From 3.2 on, Airflow has a second configuration in its SDK."""
    for name in ("airflow.configuration", "airflow.sdk.configuration"):
        if module := sys.modules.get(name):
            add_sections(module.conf, os.environ)


def export_paths(root: Path, settings: Settings) -> None:
    """Lets child processes import from `paths`, which stands for Airflow's PYTHONPATH."""
    if folders := [str(root / name) for name in settings.paths]:
        given = os.environ.get("PYTHONPATH", "")
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [given, *folders]))


def import_providers() -> None:
    """Imports the modules of Airflow that the project's files name, so that forks have them."""
    for name in os.environ.get(IMPORTS_VARIABLE, "").split():
        try:
            with warnings.catch_warnings(action="ignore"):
                importlib.import_module(name)
        except Exception:
            continue  # The file that imports it reports the error, with its line.
