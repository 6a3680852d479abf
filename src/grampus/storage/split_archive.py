"""Stores the large files of a zip archive as blobs of their own.

They are cut like artifacts and the files of models, so equal weights are stored once. The rest of
the archive is the *frame*: its remaining bytes, then a list of the gaps, its length and a mark.
"""

from __future__ import annotations

import hashlib
import io
import os
import struct
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, TYPE_CHECKING, NamedTuple

from msgspec import msgpack

from grampus.domain.model import PART_BYTES
from grampus.domain.training.outcome import MAX_ARCHIVE_PARTS
from grampus.storage.blob_store import LocalBlobStore

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

#: Smaller files stay in the frame.
MIN_FILE_BYTES = 1024 * 1024
_PIECE_BYTES = 1024 * 1024
#: The header before each file ends with the lengths of the two fields that follow it.
_HEADER = struct.Struct("<26xHH")
#: An archive without a comment ends with two zero bytes instead.
_END, _MARK = struct.Struct("<Q8s"), b"GRAMPSPL"


class Span(NamedTuple):
    """A range of the whole archive."""

    start: int
    size: int
    #: The blob with these bytes; "" if they are in the frame, at `in_frame`.
    part: str = ""
    in_frame: int = 0


def data_offset(archive: IO[bytes], member: zipfile.ZipInfo) -> int:
    """Returns where the content of a file begins."""
    archive.seek(member.header_offset)
    lengths: tuple[int, int] = _HEADER.unpack(archive.read(_HEADER.size))
    return member.header_offset + _HEADER.size + sum(lengths)


def split(path: Path, blobs: LocalBlobStore) -> tuple[str, list[str]] | None:
    """Stores an uncompressed archive, and returns its frame and parts. Returns None if it has no
    large file. Raises OSError."""
    with open(path, "rb") as archive:
        if not (gaps := _choose_gaps(archive)):
            return None
        size = os.fstat(archive.fileno()).st_size
        blobs.require_spare(size)
        gaps = [gap._replace(part=_store_part(archive, gap, blobs)) for gap in gaps]
        listing = msgpack.encode(gaps)
        with blobs.begin() as frame:
            for span in _spans(gaps, size - sum(gap.size for gap in gaps)):
                for piece in () if span.part else _pieces(archive, span):
                    frame.write(piece)
            frame.write(listing + _END.pack(len(listing), _MARK))
            return blobs.complete(frame, None), list(dict.fromkeys(gap.part for gap in gaps))


def _choose_gaps(archive: IO[bytes]) -> list[Span]:
    gaps: list[Span] = []
    for member in sorted(zipfile.ZipFile(archive).infolist(), key=lambda each: -each.file_size):
        if member.file_size < MIN_FILE_BYTES:
            break
        start, size = data_offset(archive, member), member.file_size
        parts = [Span(start + at, min(PART_BYTES, size - at)) for at in range(0, size, PART_BYTES)]
        if len(gaps) + len(parts) <= MAX_ARCHIVE_PARTS:
            gaps += parts
    return sorted(gaps)


def _store_part(archive: IO[bytes], gap: Span, blobs: LocalBlobStore) -> str:
    digest = hashlib.sha256()
    for piece in _pieces(archive, gap):
        digest.update(piece)
    if blobs.renew(hash := digest.hexdigest()) < 0:
        blobs.put_pieces(hash, _pieces(archive, gap))
    return hash


def _pieces(archive: IO[bytes], span: Span) -> Iterator[bytes]:
    end = span.start + span.size
    for at in range(span.start, end, _PIECE_BYTES):
        yield os.pread(archive.fileno(), min(_PIECE_BYTES, end - at), at)


def _spans(gaps: list[Span], frame_size: int) -> list[Span]:
    spans, at, in_frame = [], 0, 0
    for gap in gaps:
        if before := gap.start - at:
            spans.append(Span(at, before, "", in_frame))
        spans.append(gap)
        at, in_frame = gap.start + gap.size, in_frame + before
    return [*spans, Span(at, frame_size - in_frame, "", in_frame)]


def read_spans(frame: IO[bytes]) -> list[Span]:
    """Returns the spans of an archive in order. One that isn't split has a single span."""
    size = frame.seek(0, os.SEEK_END)
    frame.seek(max(size - _END.size, 0))
    if not (end := frame.read()).endswith(_MARK):
        return [Span(0, size)]
    length = _END.unpack(end)[0]
    frame_size = frame.seek(size - _END.size - length)
    return _spans(msgpack.decode(frame.read(length), type=list[Span]), frame_size)


def open_whole(frame: IO[bytes], path_of: Callable[[str], str] | None = None) -> IO[bytes]:
    """Returns the whole archive as a file. Without `path_of`, which finds a part, the parts read as
    zeros. That is enough for its index and its small files."""
    return io.BufferedReader(_Whole(frame, path_of))


class _Whole(io.RawIOBase):
    def __init__(self, frame: IO[bytes], path_of: Callable[[str], str] | None) -> None:
        self._frame, self._path_of = frame, path_of
        self._spans, self._at = read_spans(frame), 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        size = self._spans[-1].start + self._spans[-1].size
        target = offset + {os.SEEK_SET: 0, os.SEEK_CUR: self._at, os.SEEK_END: size}[whence]
        if target < 0:
            raise OSError("the position is before the start of the archive")
        self._at = target
        return target

    def readinto(self, buffer: WriteableBuffer) -> int:
        span = next((each for each in self._spans if self._at < each.start + each.size), None)
        if span is None:
            return 0
        view, offset = memoryview(buffer), self._at - span.start
        data = self._read(span, offset, min(len(view), span.size - offset))
        view[: len(data)] = data
        self._at += len(data)
        return len(data)

    def _read(self, span: Span, offset: int, size: int) -> bytes:
        if not span.part:
            self._frame.seek(span.in_frame + offset)
            return self._frame.read(size)
        if self._path_of is None:
            return bytes(size)
        with open(self._path_of(span.part), "rb") as part:
            return os.pread(part.fileno(), size, offset)
