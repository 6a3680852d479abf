"""Finds out whether a shell command has changed a received file whose original is used afterward.

The command replaces the runner, so the runner saves what it has seen, and the worker compares.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

from grampus.domain.values.later_use import WATCHED_FILES, decode_uses
from grampus.tasks.changes.files import ReceivedFiles
from grampus.tasks.changes.fingerprint import Fingerprint
from grampus.tasks.changes.objects import best_effort, follow
from grampus.tasks.values.carried_files import original_name

_MAX_SAVED_BYTES = 32 * 1024 * 1024


class WatchedFiles(Struct, frozen=True):
    #: That of `LaterUse`.
    user: str
    files: ReceivedFiles


def watch_files(later_uses: bytes, scope: Mapping[str, Any]) -> list[WatchedFiles]:
    """The paths of the uses lead into `scope`, which has the values of the command's templates."""
    watched = []
    with best_effort:
        for use in decode_uses(later_uses):
            paths = Fingerprint(follow(dict(scope), use.path + use.part)).paths
            watched.append(WatchedFiles(use.user, ReceivedFiles.of(paths, reads=False)))
    return [each for each in watched if each.files.tops]


def describe_changes(watched: list[WatchedFiles]) -> Iterator[str]:
    """Yields at most one loss."""
    for each in watched:
        if changed := each.files.changed(set()):
            name = original_name(changed[0]) or Path(changed[0]).name
            yield (
                f"it changed its copy of {name}, but {each.user} uses the original. Make the change"
                " in the task's own folder, and pass the file on with `files`"
            )
            return


def save(watched: list[WatchedFiles], scratch: str) -> None:
    if watched:
        # Only `json` takes file names that aren't UTF-8.
        Path(scratch, WATCHED_FILES).write_text(json.dumps(msgspec.to_builtins(watched)))


def check_saved(scratch: str) -> list[str]:
    """Runs in the worker, which reads nothing that the saved list names outside `scratch`."""
    path = Path(scratch, WATCHED_FILES)
    with suppress(OSError, ValueError):
        if path.is_file() and path.stat().st_size <= _MAX_SAVED_BYTES:
            watched = msgspec.convert(json.loads(path.read_bytes()), list[WatchedFiles])
            return list(describe_changes([w for w in watched if _is_inside(w.files, scratch)]))
    return []


def _is_inside(files: ReceivedFiles, scratch: str) -> bool:
    folder = os.path.realpath(scratch) + os.sep
    return not files.checksums and all(
        each.startswith((folder, scratch + os.sep)) and os.path.realpath(each).startswith(folder)
        for each in (*files.tops, *files.before)
    )
