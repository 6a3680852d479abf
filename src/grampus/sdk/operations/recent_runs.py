"""Remembers which runs this user has started from this machine, for `last` in commands.

The loss of a record is not an error: a file that is missing, damaged or not writable is ignored,
and when two processes write at the same time, one of the runs may be lost. Runs that a task starts
are not recorded, and a task finds no runs here.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from pathlib import Path

import msgspec

from grampus.ids import is_run_id
from grampus.system.portable import BINARY, NO_FOLLOW

#: Maximum numbers of runs for each cluster, and of clusters. The newest ones are kept.
MAX_RUNS, MAX_CLUSTERS = 10, 20
#: Size limit of the file in bytes.
MAX_FILE_BYTES = 64 * 1024

_DECODER = msgspec.json.Decoder(dict[str, list[str]])


class StartedRuns:
    """The runs that were started last, in a file of the user's state folder, by id of the
    cluster."""

    def __init__(self, state: Path, environ: Mapping[str, str] | None = None) -> None:
        self._file = state / "started.json"
        self._environ = os.environ if environ is None else environ

    @property
    def _in_task(self) -> bool:
        """Returns True if this process is a task. That is checked each time, because a fork server
        may have created the client when it imported the module, before it forked the task."""
        return "GRAMPUS_RUN" in self._environ

    def record(self, cluster: str, run: str) -> None:
        """Records `run` as the newest one of `cluster`."""
        if self._in_task:
            return
        known = self._read()
        runs = [run, *(each for each in known.pop(cluster, []) if each != run)]
        known = {cluster: runs[:MAX_RUNS], **dict(list(known.items())[: MAX_CLUSTERS - 1])}
        with contextlib.suppress(OSError):
            self._write(msgspec.json.encode(known))

    def newest(self, cluster: str) -> list[str]:
        """Returns the ids of the runs, newest first. Some of them may be deleted by now."""
        if self._in_task:
            return []
        return [run for run in self._read().get(cluster, [])[:MAX_RUNS] if is_run_id(run)]

    def _read(self) -> dict[str, list[str]]:
        try:
            with self._file.open("rb") as file:
                return _DECODER.decode(file.read(MAX_FILE_BYTES))
        except (OSError, msgspec.DecodeError):
            return {}

    def _write(self, content: bytes) -> None:
        """Overwrites the file in place. Some file systems sync a file that replaces another one,
        which would delay every start of a run."""
        self._file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        flags = os.O_WRONLY | os.O_CREAT | NO_FOLLOW | BINARY
        file = os.open(self._file, flags, 0o600)
        try:
            # The file is not truncated: spaces overwrite the rest of longer content.
            os.write(file, content.ljust(min(os.fstat(file).st_size, MAX_FILE_BYTES)))
        finally:
            os.close(file)
