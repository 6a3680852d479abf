"""Finds out whether a call has written files that a later task looks for in vain."""

from __future__ import annotations

import glob
import os
from itertools import islice
from pathlib import Path
from typing import Any

from grampus.domain.values.later_use import DATABASE, LaterUse
from grampus.tasks.changes.globals import namespace_of
from grampus.tasks.changes.objects import best_effort, follow, is_connection
from grampus.tasks.shared_state.temporary_paths import temporary_paths
from grampus.tasks.spec import Spec
from grampus.tasks.tracking.scratch_files import without_scratch

#: A pattern that has this many matches before the call isn't checked.
_MAX_MATCHES = 1_000


class WatchedPlace:
    def __init__(self, use: LaterUse, function: object, spec: Spec) -> None:
        self.use, self._spec = use, spec
        self._before: set[tuple[str, int]] | None = None
        with best_effort:
            _, module, name, rest, _ = map(str, use.path)
            start = follow(namespace_of(module, function)[name], use.part) if module else ""
            start = _path_of(start)
            self._top = Path(start if start in temporary_paths() else "").resolve()
            path = Path(f"{start}/{rest}" if start else rest).resolve()
            self._pattern = path.relative_to(self._top)  # Other folders are shared.
            # Listing all of its own folder doesn't say which files a task wants.
            if str(self._pattern).strip("*/") or self._top != Path.cwd():
                self._before = self._look()

    def _look(self) -> set[tuple[str, int]]:
        """Returns the names that match, with the time of the last change for a database."""
        if self.use.path[-1] == DATABASE:  # Merely opening one creates empty files.
            files = (self._top / f"{self._pattern}{end}" for end in ("", "-wal", ".wal"))
            found = (each.stat() for each in files if each.is_file())
            return {(str(self._pattern), each.st_mtime_ns) for each in found if each.st_size}
        names = glob.iglob(str(self._pattern), root_dir=self._top, recursive=True)
        return {(name, 0) for name in islice(names, _MAX_MATCHES)}

    @best_effort
    def describe_change(self, result: object) -> str:
        if self._before is None or len(self._before) == _MAX_MATCHES:
            return ""
        spec, user = self._spec, self.use.user
        written = sorted(name for name, _ in self._look() - self._before)
        unneeded = ["__pycache__", *spec.task.scratch]
        if not (lost := without_scratch(spec.source, unneeded, written)):
            return ""
        return (
            f"it wrote {lost[0]}, but {user} looks for it in a folder of its own. Return the file"
            f" as a Path and use that in {user}, or pass it on with `files` or a dataset. If no"
            " task needs it, list it in `scratch`"
        )


def _path_of(value: Any) -> str:
    if is_connection(value):
        return str(value.cursor().execute("PRAGMA database_list").fetchone()[2])
    return os.fsdecode(value)
