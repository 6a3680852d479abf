"""Lets Dask's scheduler and workers import what a client can, such as a script's neighbors."""

from __future__ import annotations

import importlib
import os
import site
import sys
import sysconfig
from typing import Any

_WorkerPlugin: Any = importlib.import_module("distributed").WorkerPlugin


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
