"""Decides what a run means for the results that its folder already has.

Results of files that are gone are never deleted, because they may be all that is left of those
files. They aren't kept beside new ones either: an export that renames its files would repeat rows.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from grampus.tasks.scoring.files import is_table
from grampus.tasks.scoring.pieces import Piece
from grampus.tasks.scoring.results import Record, describe_clash
from grampus.tasks.scoring.sources import Sources


class Review(NamedTuple):
    #: Results whose rows this run writes under other names.
    superseded: list[str]
    #: Why the run would lose or repeat rows, with the cure, or "".
    refusal: str


def review_results(
    folder: str, records: Mapping[str, Record], pieces: Sequence[Piece], sources: Sources
) -> Review:
    """`records` has those of the results in `folder`."""
    planned = {piece.result: piece for piece in pieces}
    scored = {sources.name(file.path) for each in pieces for file in (each.file, *each.members)}
    superseded, stale = [], []
    for result, record in sorted(records.items()):
        had = {*record.members} or {record.source}
        others = had - scored
        if record.members and record.source in scored:
            # To its result, a folder that has lost a photo is a file that has lost a row.
            others = {name for name in others if not sources.is_gone(name)}
        if not record.stamp and result in planned and sources.is_copy(planned[result].file.path):
            others = set()  # Earlier releases have recorded the path of their own copy.
        if not others:
            superseded += [] if result in planned else [result]
        elif result in planned or others != had:
            return Review([], describe_clash(os.path.join(folder, result), min(others)))
        elif gone := sorted(filter(sources.is_gone, others)):
            stale.append((result, gone[0]))
    return Review(superseded, _describe_stale(folder, stale, sources) if stale else "")


def presumed_records(folder: str, piece: Piece, sources: Sources) -> dict[str, Record]:
    """Returns records for the results in the partitions of a dataset, which doesn't store any.
    `piece` is any that the run scores."""
    if piece.members or not sources.is_copy(folder):
        return {}
    root = piece.file.path.removesuffix(piece.file.result)
    paths = (os.path.join(base, name) for base, _, names in os.walk(folder) for name in names)
    results = (os.path.relpath(path, folder) for path in paths if is_table(path))
    return {
        result: Record("", sources.name(root + result), 0, 0, "")
        for result in results
        if "=" in os.path.dirname(result).partition(os.sep)[0]
    }


def _describe_stale(folder: str, stale: Sequence[tuple[str, str]], sources: Sources) -> str:
    result, source = stale[0]
    more = f" (and {len(stale) - 1:,} more like it)" if len(stale) > 1 else ""
    cure = (
        "Delete or move such results, or score into a new folder. If the file was only archived,"
        " name the new files instead of their folder"
    )
    if sources.is_copy(folder):
        cure = "To start without such results, add `replace: true` to `writes`"
    return (
        f"{os.path.join(folder, result)}{more} has the results of {source}, which is gone. If"
        f" another file has its rows now, they would appear twice. {cure}"
    )
