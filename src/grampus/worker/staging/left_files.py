"""Decides what follows from the files that an ended attempt leaves without keeping them."""

from __future__ import annotations

import filecmp
import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from grampus.errors import UsageError
from grampus.tasks.tracking.file_archive import LeftOut, describe, name_files
from grampus.worker.core.journal_state import FolderRecord

_PIECE_BYTES = 1024 * 1024


class Verdict(NamedTuple):
    #: Why the attempt must not succeed, or "".
    loss: str
    warnings: list[str]


def judge(
    folder: FolderRecord,
    left_out: Sequence[LeftOut],
    dangling: Sequence[str],
    has_succeeded: bool,
    mask: Callable[[str], str],
) -> Verdict:
    """A requested file that can't be kept is a loss. A link, or a `dangling` path in the result, is
    one only if another task would miss it."""
    fatal = ("lost", "skipped") if folder.files_are_read and has_succeeded else ("lost",)
    lost = describe([each for each in left_out if each.kind in fatal], mask)
    losses = [f"could not keep {line}" for line in lost.splitlines()]
    if not has_succeeded:
        return Verdict("; ".join(losses), [])  # It may not have got as far as writing its files.
    others = describe([each for each in left_out if each.kind not in fatal], mask)
    warnings = [f"did not keep {line}" for line in others.splitlines()]
    if dangling and folder.result_is_read:
        losses.append(
            f"its result points to {name_files(dangling, mask)} in its own folder, which other"
            " tasks can't see. In Python, return an absolute Path, which brings its content. Or"
            " list it in `files`, and pass it on with files(TASK) or {{ tasks.TASK.files }}"
        )
    return Verdict("; ".join(losses), warnings)


def outdates(path: str, published: str) -> bool:
    """Returns True if a task's copy of a file has something that later tasks would miss. Lines
    that it has added to a log don't count, because every task adds its own."""
    if not path.endswith(".log"):
        return not filecmp.cmp(path, published, shallow=False)
    with open(published, "rb") as old, open(path, "rb") as new:
        pieces = iter(lambda: old.read(_PIECE_BYTES), b"")
        return any(piece != new.read(len(piece)) for piece in pieces)


def without_scratch(source: str, own: Sequence[str], files: list[str]) -> list[str]:
    """Returns the files that neither the task's `own` patterns match, nor the `scratch` of the
    project whose bundle is at `source`."""
    if not files:
        return files
    from grampus.system.project_root import listed_in

    lines = list(own)
    with suppress(OSError):  # It may have no project file.
        lines[:0] = listed_in(Path(source), "scratch") if source else ()
    if not lines:
        return files
    from grampus.sdk.checkout.file_rule import patterns

    try:
        scratch = patterns(lines, "scratch")
    except UsageError:  # Nobody may have checked them.
        return files
    return [file for file in files if not scratch.match_file(file)]


def name_by_folder(files: Sequence[str], mask: Callable[[str], str]) -> str:
    """Names relative paths. A folder with several is named once, so that it hides no others.
    Its files aren't counted, because only warnings with the same text are merged."""
    by_top: dict[str, list[str]] = {}
    for file in files:
        # A secret can contain a slash, so it is masked before the path is cut.
        by_top.setdefault(file.partition("/")[0], []).append(mask(file))
    names = [
        f"files in {os.path.commonpath(group)}/" if group[1:] else group[0]
        for group in by_top.values()
    ]
    return name_files(names)


def find_dangling(
    folder: FolderRecord, returned: Mapping[str, str], written: Sequence[str], kept: set[str]
) -> list[str]:
    """Returns the paths in a result that lead to files which the attempt has written, relative to
    its folder. `returned` maps each path, as returned, to its absolute form."""
    found = []
    for given, path in returned.items():
        below = [each for each in written if each == path or each.startswith(path + "/")]
        # A relative path still names its file among the kept ones, for a task that asks for them.
        is_usable = folder.files_are_read and not os.path.isabs(given) and kept.issuperset(below)
        if below and not is_usable:
            found.append(os.path.relpath(path, folder.path))
    return found
