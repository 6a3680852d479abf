"""Notices checkpoints that are ahead of a dataset.

A failure undoes an attempt's writes to its datasets, but keeps its checkpoints. The next attempt
may then skip work whose files are gone. So a writer leaves a mark beside its checkpoints, which
stays unless it has saved its writes or made none. All functions here can wait long for a disk.
"""

from __future__ import annotations

import glob
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from grampus.errors import GrampusError
from grampus.worker.datasets.attempt_datasets import AttemptDatasets
from grampus.worker.datasets.reader_changes import find_changes

_MARK = ".unsaved-"


def begin(checkpoints: Path, origin: Path | None, stem: str) -> bool:
    """Marks an attempt. Returns True if it continues from the checkpoints of one whose writes were
    undone. `origin` is the folder that they were copied from. Raises OSError."""
    own = _mark_of(checkpoints, stem)
    marks = {*_marks(checkpoints), *(_marks(origin) if origin else ())} - {own}
    own.touch()
    if not (marks and any(checkpoints.iterdir())):
        for mark in marks.intersection(_marks(checkpoints)):  # It starts over.
            mark.unlink(missing_ok=True)
        return False
    _mark_of(checkpoints, "earlier").touch()  # A job that resumes this one is ahead, too.
    return True


def end(checkpoints: Path, stem: str, state: AttemptDatasets, *, is_saved: bool) -> None:
    """Call it when all processes of the attempt have ended."""
    with suppress(OSError, GrampusError):
        if is_saved:
            for mark in _marks(checkpoints):
                mark.unlink(missing_ok=True)
        elif not _may_have_written(state):
            _mark_of(checkpoints, stem).unlink(missing_ok=True)


def _may_have_written(state: AttemptDatasets) -> bool:
    for name, copy in state.copies.items():
        if (loan := copy.record.loan) is not None and loan.writes:
            folder, opened = loan.locate(), state.opened.get(name)
            if folder is None or opened is None:
                return True
            if find_changes(folder, opened, copy.saved_ns(), lambda *_: None):
                return True
    return False


def describe_gap(folders: Iterable[str]) -> str:
    names = " and ".join(f"{folder.rstrip('/')}/" for folder in folders)
    return (
        f"it continued from checkpoints, but what the earlier attempt wrote to {names} was undone,"
        " so files may be missing there. Keep unfinished work in the checkpoints, and copy it to"
        f" {names} at the end"
    )


def _mark_of(checkpoints: Path, stem: str) -> Path:
    return Path(f"{checkpoints}{_MARK}{stem.rpartition('.')[2]}")


def _marks(checkpoints: Path) -> list[Path]:
    return list(checkpoints.parent.glob(f"{glob.escape(checkpoints.name)}{_MARK}*"))
