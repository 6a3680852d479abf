"""Stores the columns of a result as blobs of their own (`domain.values.columns`).

The task may have left them out of its output file (`domain.values.drafts`). The worker still plans
the split by itself and hashes every new byte, so it only has to trust a task with its own result.
Everything here blocks.
"""

from __future__ import annotations

import io
import os
import stat
from collections.abc import Collection, Iterator, Set
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property
from typing import BinaryIO

import msgspec

from grampus.domain.run import Value
from grampus.domain.values import layout
from grampus.domain.values.columns import Span, Split, encode_index, plan_split
from grampus.domain.values.drafts import HEADER, Draft, Hole, PatchedFile, column_file, read_draft
from grampus.domain.values.references import REFERRING
from grampus.domain.values.trailer import encode_trailer
from grampus.errors import NotFound
from grampus.storage.blob_store import LocalBlobStore
from grampus.system.disk_space import FULL_DISK
from grampus.system.team_files import is_team_path, open_for_task
from grampus.tasks.results.output import MalformedOutput, TaskOutput, without_references

#: While some columns wait for the disk, others are hashed.
_THREADS = 4
_CHANGED = "$GRAMPUS_OUTPUT was changed after the task had ended"
_INPUT_LOST = (
    "its result shares a column with an input, which was damaged or deleted on this worker while"
    " the task ran: check the disk, and run the task again"
)


class ResultSplitter:
    """Splits one output file. Its methods raise OSError and MalformedOutput."""

    def __init__(
        self, path: str, blobs: LocalBlobStore, inputs: Collection[str], scratch: str
    ) -> None:
        """`inputs` and `scratch` are the attempt's `Spec.columns` and `Spec.scratch`."""
        self._path, self._blobs, self._inputs, self._scratch = path, blobs, inputs, scratch
        #: Once it is stored: the blobs that its index needs, and those of them that are columns.
        self.needs: tuple[str, ...] = ()
        self.columns: tuple[str, ...] = ()
        #: The task's files that have become blobs, with their hashes.
        self.linked: dict[str, str] = {}

    @cached_property
    def is_draft(self) -> bool:
        """It raises nothing: without its file, a result can't be read in any other way either."""
        with suppress(OSError), open(self._path, "rb") as file:
            return file.read(len(HEADER)) == HEADER
        return False

    @cached_property
    def _draft(self) -> Draft | None:
        try:
            with open(self._path, "rb") as file:
                draft = read_draft(file)
        except (ValueError, msgspec.DecodeError):
            raise MalformedOutput(_CHANGED) from None
        # Any other name would give the task access to each blob whose hash it knows.
        if draft and not {hole.input for hole in draft.holes} <= {"", *self._inputs}:
            raise MalformedOutput("$GRAMPUS_OUTPUT has references that only grampus may write")
        return draft

    @cached_property
    def _holes(self) -> dict[Span, str]:
        return {span: hash for span, hash in self._draft.holes} if self._draft else {}

    @cached_property
    def _split(self) -> Split | None:
        with self.open() as result:
            return plan_split(result.as_file())

    @contextmanager
    def open(self) -> Iterator[PatchedFile]:
        """Yields the result, with the holes of a draft filled in."""
        holes = [Hole(Span(0, len(layout.MAPPED))), *self._draft.holes] if self._draft else []
        # A result can have hundreds of columns, so only the last one stays open.
        opened: dict[int, BinaryIO] = {0: io.BytesIO(layout.MAPPED)}

        def read_hole(number: int, part: Span) -> bytes:
            if number not in opened:
                last_column.close()
                opened[number] = last_column.enter_context(self._open_column(holes[number]))
                last_column.callback(opened.pop, number)
            opened[number].seek(part.start)
            return opened[number].read(part.size)

        with open(self._path, "rb") as file, ExitStack() as last_column:
            size = self._draft.size if self._draft else file.seek(0, os.SEEK_END)
            try:
                yield PatchedFile(file, size, [hole.span for hole in holes], read_hole)
            except EOFError:
                raise MalformedOutput(_CHANGED) from None

    def _open_column(self, hole: Hole) -> BinaryIO:
        try:
            if hole.input:
                return self._blobs.open_unchecked(hole.input)
            flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
            fd = open_for_task(column_file(self._scratch, hole.span), flags)
        except NotFound:
            raise MalformedOutput(_INPUT_LOST) from None
        except OSError as error:
            # The search for secrets ignores an OSError, because it expects one for the result too.
            raise MalformedOutput(f"a column of its result can't be read: {error}") from None
        status = os.fstat(fd)
        if not stat.S_ISREG(status.st_mode) or status.st_size != hole.span.size:
            os.close(fd)
            raise MalformedOutput(_CHANGED)
        return open(fd, "rb")

    def unsearched(self, searched: Set[str], reach: int) -> Iterator[Iterator[bytes]]:
        """Yields the stretches of the result between the `searched` columns, each in pieces. They
        extend `reach` bytes into those columns."""
        with self.open() as result:
            start = 0
            for column, hash in self._holes.items():
                if hash in searched and column.size > 2 * reach:
                    yield self._pieces(Span(start, column.start + reach - start))
                    start = column.end - reach
            yield self._pieces(Span(start, result.seek(0, os.SEEK_END) - start))

    def _pieces(self, *spans: Span) -> Iterator[bytes]:
        with self.open() as result:
            for span in spans:
                yield from map(bytes, result.pieces(span))

    def store(self) -> Value | None:
        """Returns None if the output file has to be stored whole, which takes no room for a copy.
        A draft can't be."""
        if self._draft is not None:
            if self._split is not None:
                return self._store(self._split)
            # Another release may have planned its columns.
            return Value("pickle", None, self._store_whole(self._draft.size), self._draft.size)
        room = self._blobs.spare_bytes() - self._blobs.reclaimable
        if self._split is None or 2 * self._split.size > room:
            return None
        try:
            return self._store(self._split)
        except OSError as error:
            if error.errno not in FULL_DISK:
                raise
            return None

    def _store_whole(self, size: int) -> str:
        hash = self._copy(Span(0, size))
        with self._blobs.open_unchecked(hash) as kept:  # As in `_store`.
            without_references(kept, TaskOutput("pickle", size))
        return hash

    def _store(self, split: Split) -> Value:
        # Another task may have changed the file since it was checked.
        trailer = encode_trailer(split.trailer.description, split.trailer.outline)
        without_references(io.BytesIO(trailer), TaskOutput("pickle", len(trailer)))
        with ThreadPoolExecutor(_THREADS, "columns") as pool:
            try:
                stored = pool.map(self._store_column, split.columns)
            except RuntimeError:  # No thread can be started now.
                stored = map(self._store_column, split.columns)
            rest, columns = self._copy(*split.rest()), tuple(stored)
        needs = tuple(dict.fromkeys((rest, *columns)))
        for hash in needs:
            with suppress(NotFound), self._blobs.open_unchecked(hash) as blob:
                if blob.read(len(REFERRING)) == REFERRING:
                    raise MalformedOutput(_CHANGED)
        index = self._blobs.put(encode_index(split, rest, columns))
        self.needs, self.columns = needs, columns
        return Value("pickle", None, index, split.size)

    def _store_column(self, column: Span) -> str:
        if hash := self._holes.get(column):
            if self._blobs.renew(hash) != column.size:
                raise MalformedOutput(_INPUT_LOST)
            return hash
        # Another task of a team could still write to a linked file, and so to the shared store.
        if column not in self._holes or is_team_path(self._scratch):
            return self._copy(column)
        self._open_column(Hole(column)).close()  # It has to be a regular file of that size.
        path = column_file(self._scratch, column)
        self.linked[path] = self._blobs.adopt(path)
        return self.linked[path]

    def _copy(self, *spans: Span) -> str:
        self._blobs.require_spare(sum(span.size for span in spans))
        with self._blobs.begin() as new:
            for piece in self._pieces(*spans):
                new.write(piece)
            return self._blobs.complete(new, None)
