"""Notices that the worker's folder is gone, read-only or full before an attempt fails there.

Folders that somebody has deleted are made again. The data folder itself isn't, because it has the
worker's identity, and may be on a disk that is only unmounted.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from pathlib import Path

log = logging.getLogger("grampus.worker")

#: The folders that parts of the worker make only when it starts, parents first.
_PARTS = (
    *("", "attempts", "bundles", "metrics", "home", "models", "environments"),
    *("environments/made", "images", "images/exported", "images/scratch"),
)


class FolderCheck:
    def __init__(self, folder: Path, write_error: Callable[[], str]) -> None:
        """`write_error` tries to write a file, and returns why it can't, or ""."""
        self._folder, self._write_error = folder, write_error
        self._data = folder.absolute().parent
        self._identity = _identify(self._data)
        self._parts = [str(folder / part) for part in _PARTS if (folder / part).is_dir()]

    def is_gone(self) -> bool:
        return _identify(self._data) != self._identity

    def trouble(self) -> str:
        """Repairs what it can, and returns why attempts can't use the folder, or ""."""
        if self.is_gone():
            return f"its data folder {self._data} is gone: put it back, or restart the worker"
        try:
            for path in self._parts:
                if not os.path.isdir(path):
                    os.mkdir(path, 0o700)
                    log.warning("%s was deleted, and has been made again", path)
            disk = os.statvfs(self._folder)
        except OSError as error:
            return f"its data folder can't be used: {error}"
        is_full = (disk.f_blocks and not disk.f_bavail) or (disk.f_files and not disk.f_favail)
        # Root can write to a disk that is full for others.
        if (is_full or not os.access(self._folder, os.W_OK)) and (why := self._write_error()):
            return f"its data folder can't be written: {why}"
        return ""


def _identify(folder: Path) -> tuple[int, int] | None:
    try:
        status = folder.stat()
    except OSError:
        return None
    return status.st_dev, status.st_ino
