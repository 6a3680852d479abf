"""Divides files into pieces, each of which one task scores at once and writes to one file.

A piece is a whole file, or for a large file some of its row groups or lines. Files that
aren't tables, such as photos, are rows themselves, and a piece has many of them.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Sequence
from typing import NamedTuple

from grampus.tasks.scoring.files import COMPRESSED, DataFile

#: Files from this size on are divided, into pieces of about this size.
PIECE_BYTES = 64 << 20
#: A piece has at most this many files that are rows.
PIECE_FILES = 1_000


class Extent(NamedTuple):
    """The range of a file that belongs to a piece."""

    #: Numbers of row groups, or offsets in a text file, in bytes. The end is exclusive; -1 is the
    #: end of the file.
    start: int
    end: int
    #: Number of rows before it.
    rows_before: int = 0


#: A file that is not divided.
WHOLE = Extent(0, -1)


class Piece(NamedTuple):
    """A part of a file that is scored at once."""

    file: DataFile
    extent: Extent
    #: Path of its result, relative to the folder of all results.
    result: str
    #: Number of the piece within its file, from 0 on.
    number: int
    #: How many pieces the file has.
    total: int
    #: The files that are its rows. Then `file` is their folder.
    members: tuple[DataFile, ...] = ()

    def key(self, source: str, settings: Sequence[object]) -> str:
        """Returns a hash that identifies the result. The result is valid as long as the file and
        `settings` are the same. `source` is the file's `Sources.name`."""
        file = self.file
        parts = [self.result, source, file.size, file.changed, *self.extent, *settings]
        parts += [(each.result, each.size, each.changed) for each in self.members]
        return hashlib.sha256(json.dumps(parts).encode()).hexdigest()


def is_large(file: DataFile) -> bool:
    """Returns True if the file is divided, where that is possible."""
    return file.size > PIECE_BYTES and not file.path.lower().endswith(COMPRESSED)


def pieces_of(file: DataFile, extents: Sequence[Extent]) -> list[Piece]:
    """Returns the pieces of a file with these parts."""
    if len(extents) == 1:
        return [Piece(file, extents[0], file.result, 0, 1)]
    return [
        Piece(file, extent, numbered(file.result, number), number, len(extents))
        for number, extent in enumerate(extents)
    ]


def pieces_of_files(files: Sequence[DataFile]) -> list[Piece]:
    """Returns the pieces for files that are rows. The result is named after their folder."""
    groups: list[list[DataFile]] = [[]]
    size = 0
    for file in files:
        if groups[-1] and (len(groups[-1]) == PIECE_FILES or size + file.size > PIECE_BYTES):
            groups.append([])
            size = 0
        groups[-1].append(file)
        size += file.size
    path = os.path.normpath(files[0].path.removesuffix(files[0].result))
    # Other programs ignore names that begin with a dot or an underscore.
    folder = DataFile(path, f"{os.path.basename(path).lstrip('._') or 'files'}.csv", 0, 0)
    pieces = pieces_of(folder, [WHOLE] * len(groups))
    return [piece._replace(members=tuple(groups[piece.number])) for piece in pieces]


def numbered(result: str, number: int) -> str:
    """Returns the path of the result of one of several pieces, such as `flights-00003.csv`."""
    stem, suffix = os.path.splitext(result)
    return f"{stem}-{number + 1:05}{suffix}"
