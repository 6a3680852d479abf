"""Keeps a file while the worker can run tasks, for readiness probes."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Callable
from pathlib import Path

from grampus.errors import UsageError

CHECK_INTERVAL_S = 1.0


class ReadyFile:
    def __init__(self, path: Path) -> None:
        """Deletes the file of an earlier process. Raises UsageError if it can't be written."""
        self._path = path
        try:
            if path.exists() and path.stat().st_size:
                raise UsageError(f"--ready-file {path} isn't empty: choose another path")
            path.unlink(missing_ok=True)
            # A probe may be looking already, so another name shows that the folder can be written.
            tempfile.TemporaryFile(dir=path.parent).close()
        except OSError as error:
            raise UsageError(f"--ready-file {path}: {error.strerror}") from None

    async def run(self, is_ready: Callable[[], bool]) -> None:
        """Runs until it is cancelled."""
        try:
            while True:
                self.update(is_ready())
                await asyncio.sleep(CHECK_INTERVAL_S)
        finally:
            self.update(False)

    def update(self, is_ready: bool) -> None:
        if not is_ready:
            self._path.unlink(missing_ok=True)
        elif not self._path.exists():
            self._path.touch()
