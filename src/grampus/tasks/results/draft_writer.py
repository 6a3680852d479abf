"""Writes only the columns of a result that its inputs lack (`domain.values.drafts`)."""

from __future__ import annotations

import os
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import BinaryIO

from grampus.domain.values.columns import Span, plan_split
from grampus.domain.values.drafts import (
    HEADER,
    Draft,
    Hole,
    PatchedFile,
    column_file,
    encode_ending,
)
from grampus.system.disk_space import FULL_DISK, free_and_reserve, require_room
from grampus.system.syscalls import start_writeback
from grampus.tasks.spec import Spec

#: A column is compared in full with a few blobs at most, which begin and end like it.
_SAMPLE_BYTES, _MAX_COMPARISONS = 256, 4
#: The disk is checked after this many bytes, because other tasks write to it too.
_WRITE_BYTES = 16 * 1024 * 1024


def write_draft(
    file: BinaryIO, size: int, held: Mapping[int, memoryview], spec: Spec
) -> dict[int, memoryview]:
    """`file` lacks the `held` parts of its result, which are given by position. Returns what has to
    be written to it instead, in that order. Raises OSError if the disk fills up."""
    spans = sorted(Span(start, len(part)) for start, part in held.items())
    parts = [held[span.start] for span in spans]
    result = PatchedFile(file, size, spans, lambda n, span: parts[n][span.start : span.end])
    split = plan_split(result.as_file())
    free, reserve = free_and_reserve(os.path.dirname(file.name))
    # The worker copies what stays in a draft, but it can link a whole result.
    if split is None or 2 * size > free - reserve:
        return dict(held)
    holes = _move_columns(result, split.columns, spans, spec)
    if not holes:
        return dict(held)
    taken = [hole.span for hole in holes]
    left = {span.start: held[span.start] for span in spans if not _overlaps(span, taken)}
    left[size] = memoryview(encode_ending(Draft(size, holes)))
    left[0] = memoryview(HEADER + left.pop(0)[len(HEADER) :])
    return left


def _overlaps(span: Span, others: Sequence[Span]) -> bool:
    following = bisect_right(others, span.start, key=lambda other: other.end)
    return following < len(others) and others[following].start < span.end


def _move_columns(
    result: PatchedFile, columns: list[Span], held: list[Span], spec: Spec
) -> list[Hole]:
    """Returns no holes if it can't use `Spec.scratch`."""
    inputs, holes = _InputColumns(spec, {column.size for column in columns}), list[Hole]()
    try:
        for column in columns:
            if hash := inputs.find(result, column):
                holes.append(Hole(column, hash))
            elif _overlaps(column, held):  # Carried files are in the output file already.
                holes.append(Hole(column))
                _write_column(result, column, spec.scratch)
    except OSError as error:
        for hole in holes:
            with suppress(OSError):
                os.unlink(column_file(spec.scratch, hole.span))
        if error.errno in FULL_DISK:
            raise
        return []
    return holes


def _write_column(result: PatchedFile, column: Span, scratch: str) -> None:
    os.makedirs(scratch, 0o700, exist_ok=True)
    fd = os.open(column_file(scratch, column), os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with open(fd, "wb") as file:
        for start in range(column.start, column.end, _WRITE_BYTES):
            require_room(scratch, column.end - start)
            stretch = Span(start, min(_WRITE_BYTES, column.end - start))
            file.writelines(result.pieces(stretch, _WRITE_BYTES))
            start_writeback(fd)  # The worker's sync then has little to wait for.


class _InputColumns:
    """Comparing a column with those of the inputs takes a fraction of the time for hashing it."""

    def __init__(self, spec: Spec, sizes: set[int]) -> None:
        self._folder = spec.blobs
        self._by_sample: dict[tuple[int, bytes], list[str]] = {}
        for hash in spec.columns or ():
            with suppress(OSError), self._open(hash) as blob:
                if (size := blob.seek(0, os.SEEK_END)) in sizes:
                    self._by_sample.setdefault(_sample(blob, Span(0, size)), []).append(hash)

    def find(self, result: PatchedFile, column: Span) -> str:
        """Returns the hash of a column with the same bytes, or ""."""
        for hash in self._by_sample.get(_sample(result.as_file(), column), [])[:_MAX_COMPARISONS]:
            with suppress(OSError), self._open(hash) as blob:
                # Unlike `==`, this compares a memoryview in one step and not byte by byte.
                if all(blob.read(len(piece)).startswith(piece) for piece in result.pieces(column)):
                    return hash
        return ""

    def _open(self, hash: str) -> BinaryIO:
        return open(f"{self._folder}/{hash[:2]}/{hash}", "rb")


def _sample(file: BinaryIO, span: Span) -> tuple[int, bytes]:
    file.seek(span.start)
    first = file.read(_SAMPLE_BYTES)
    file.seek(span.end - _SAMPLE_BYTES)
    return span.size, first + file.read(_SAMPLE_BYTES)
