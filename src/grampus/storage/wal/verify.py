"""Checks a segment of a log that is in use."""

from __future__ import annotations

from pathlib import Path

from grampus.storage.sqlite.damage_reports import report
from grampus.storage.wal.end_mark import read_marked_end
from grampus.storage.wal.record import LogCorrupt
from grampus.storage.wal.segment import Segment, read_records

_TRIES = 3


def verify_segment(path: Path) -> None:
    """Raises LogCorrupt, and reports it. A segment that was deleted meanwhile is fine."""
    for tries_left in reversed(range(_TRIES)):  # A read beside a write can see a gap.
        try:
            following = path.with_stem(f"{int(path.stem) + 1:016d}")
            until = Segment.read_header(following).previous_end if following.exists() else None
            marked = read_marked_end(path.parent, int(path.stem))  # First, because both grow.
            read_records(path, path.read_bytes(), until, marked)
        except FileNotFoundError:
            return
        except LogCorrupt as error:
            if not tries_left:
                raise report(LogCorrupt(str(error), path)) from None
        else:
            return
