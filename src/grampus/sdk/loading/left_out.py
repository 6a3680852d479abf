"""Finds what applying a file or folder leaves out, although its user probably expects it."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator
from itertools import islice
from pathlib import Path

from grampus.errors import Problem
from grampus.sdk.checkout.file_rule import SKIPPED
from grampus.sdk.loading.bundle import fits_bundle
from grampus.sdk.tracing.trace import display_path

_MAX_NOTES = 10
#: How many bytes of a file are searched.
_HEAD_BYTES = 64 * 1024
#: Matches `tasks:` at the top of a YAML file, and an action of a task below it.
_TASKS = re.compile(rb"^tasks:", re.MULTILINE)
_ACTION = re.compile(rb"[ {](?:shell|python|sql|http|notebook):")
_ABOVE = re.compile(rb"__file__\)(\.\w+\(\))?\.(parents\[[1-9]|parent\.parent)")


def paths_above(source: Path) -> Iterator[Problem]:
    """Yields a warning if a module that workers import builds a path above its own folder."""
    if not fits_bundle(source):
        return
    for number, line in enumerate(source.read_bytes().splitlines(), 1):
        if _ABOVE.search(line.partition(b"#")[0]) and b"sys.path" not in line:
            text = (
                "workers don't have the folders above this file. If tasks need this path, list the"
                " files in `include`, and open them by a relative path"
            )
            yield Problem(text, display_path(str(source)), number)
            return


def left_out(
    folder: Path, files: Collection[Path], read: Collection[Path], declares: Callable[[Path], bool]
) -> list[Problem]:
    """Returns warnings. `files` are those below `folder`, `read` those that are applied, and
    `declares` says whether a file declares a workflow or service."""
    found = islice(_find(folder, files, frozenset(read), declares), _MAX_NOTES)
    return [Problem(text, display_path(str(path))) for path, text in found]


def has_tasks(yaml: bytes) -> bool:
    """Returns True if the text of a YAML file seems to have the tasks of a workflow."""
    return bool((tasks := _TASKS.search(yaml)) and _ACTION.search(yaml, tasks.end()))


def _find(
    folder: Path, files: Collection[Path], read: frozenset[Path], declares: Callable[[Path], bool]
) -> Iterator[tuple[Path, str]]:
    for path in sorted(folder.iterdir()):
        is_skipped = path.name.startswith(".") or path.name in SKIPPED
        if path.is_symlink() and path.is_dir() and not is_skipped:
            yield path, "is a link to a folder, so workers do not get it: copy the folder here"
    for path in files:
        is_yaml = path.suffix.lower() in (".yaml", ".yml")
        if path in read or not (is_yaml or path.suffix == ".py") or not path.is_file():
            continue
        with path.open("rb") as file:
            head = file.read(_HEAD_BYTES)
        if path.parent == folder:
            if is_yaml and has_tasks(head):
                yield path, "has tasks, but is not applied: add a line `workflow: NAME`"
        elif (is_yaml or b"grampus" in head) and declares(path):
            yield path, "is not applied, because it is in a subfolder: apply that folder too"
