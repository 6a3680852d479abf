"""Lets Dask's scheduler and workers import what a client can, such as a script's neighbors, and
lets the workers work in its directory."""

from __future__ import annotations

import importlib
import os
import site
import sys
import sysconfig
from typing import Any

from grampus.tasks.engines.adapting import enter_subfolder, find_subfolder
from grampus.tasks.reports.run_warnings import report_loss

_WorkerPlugin: Any = importlib.import_module("distributed").WorkerPlugin
#: In the scheduler: the subfolder of each client, by its ID.
_subfolders: dict[str, str] = {}


def share_import_path(client: Any) -> None:
    """Leaves out the client's installed packages, which may be other versions."""
    installed = (*site.getsitepackages(), sysconfig.get_path("stdlib"))
    folders = [x for x in map(os.path.abspath, sys.path) if not x.startswith(installed)]
    if added := client.run_on_scheduler(_add_folders, folders):
        client.register_plugin(ImportPath(added))


def _add_folders(folders: list[str]) -> list[str]:
    """Returns the new ones."""
    added = [each for each in folders if each not in sys.path]
    sys.path[:0] = added
    return added


class ImportPath(_WorkerPlugin):  # type: ignore[misc]
    """As a plugin, it also reaches workers that restart or join late."""

    def __init__(self, folders: list[str]) -> None:
        self._folders = folders

    def setup(self, worker: object) -> None:
        _add_folders(self._folders)


def share_subfolder(client: Any) -> None:
    """On one machine, workers start in the client's working directory."""
    subfolder = find_subfolder(".") or "."
    if other := client.run_on_scheduler(_find_other_subfolder, client.id, subfolder):
        report_loss(
            f"Dask's workers now work in {subfolder}, also for a client in {other} that is still"
            " open, so its relative paths lead there. Close that client first"
        )
    if subfolder != "." or client.run_on_scheduler(_have_workers_moved):
        client.register_plugin(Subfolder(subfolder))


def _find_other_subfolder(client_id: str, subfolder: str, dask_scheduler: Any) -> str:
    """Notes a client's subfolder. Returns a different one of an open client, or ""."""
    for closed in _subfolders.keys() - dask_scheduler.clients.keys():
        del _subfolders[closed]
    if not client_id.startswith("Client-worker-"):  # Those follow the worker that they run in.
        _subfolders[client_id] = subfolder
    return next((each for each in _subfolders.values() if each != subfolder), "")


def _have_workers_moved(dask_scheduler: Any) -> bool:
    return Subfolder.name in dask_scheduler.worker_plugins


class Subfolder(_WorkerPlugin):  # type: ignore[misc]
    name = "grampus-subfolder"

    def __init__(self, subfolder: str) -> None:
        self._subfolder = subfolder

    def setup(self, worker: object) -> None:
        enter_subfolder(self._subfolder)
