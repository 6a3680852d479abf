"""Masks the finished output files of an attempt with secrets.

Unless they are short and contain no value (`CleanOutput`), the warden moves them to the folder
`attempts/raw`, from which no request is answered. After they are masked, they get the names that
the files of other attempts have from the beginning. If this process is killed before, the next one
begins again, with the values that the warden has kept. Files in that folder whose values no process
knows any more are removed (`remove_unknown`).
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import NamedTuple

from grampus.tasks.masking.masks import Masks
from grampus.worker.process.output.files import head_size, move_file, remove_path

_RAW = "raw"
#: How the names of files in it end.
_ENDINGS = ("out", "err", "output", "metrics")
#: Added to the name of a file while a masked copy of it is written.
_COPY = ".masked"
#: How much is masked at a time. A search holds the lock of the interpreter, for which the event
#: loop of the worker has to wait.
_PIECE_BYTES = 256 * 1024
#: The line in place of the bytes that were left out (`process.output.files`).
_OMISSION = re.compile("\\n?… [0-9]+ bytes left out …\\n".encode())
_MAX_OMISSION_BYTES = 80
#: The line in place of a log that cannot be masked any more.
_NOT_KEPT = (
    "… the output of attempt {} was not kept, because the task had secrets and its machine or"
    " worker stopped …\n"
)


class _Extent(NamedTuple):
    """A part of a file without a hole."""

    start: int
    stop: int
    is_cut_before: bool
    is_cut_after: bool


def raw_stem(stem: str) -> str:
    """Returns the path that the warden gives to the files of an attempt with secrets, without
    suffix. `stem` is `<run>/<task>.<attempt>`."""
    return f"{_RAW}/{stem.replace('/', '.')}"


def remove_unknown(attempts: str, known: Collection[str]) -> None:
    """Removes the files that are not masked, except those of attempts whose stem is in `known`.
    In place of a log with content, writes one line about the removal."""
    kept = tuple(f"{os.path.basename(raw_stem(stem))}." for stem in known)
    with suppress(FileNotFoundError), os.scandir(f"{attempts}/{_RAW}") as files:
        for file in files:
            if not file.name.startswith(kept):
                with suppress(OSError):
                    _note_removal(attempts, file)
                remove_path(file.path)


def _note_removal(attempts: str, file: os.DirEntry[str]) -> None:
    """Writes to the log of an attempt that its content was not kept, if it had any."""
    stem, _, suffix = file.name.rpartition(".")
    run, _, rest = stem.partition(".")
    if suffix not in ("out", "err") or not rest or not file.stat(follow_symlinks=False).st_size:
        return
    os.makedirs(f"{attempts}/{run}", 0o700, exist_ok=True)
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
    fd = os.open(f"{attempts}/{run}/{rest}.{suffix}", flags, 0o600)
    try:
        os.write(fd, _NOT_KEPT.format(rest.rpartition(".")[2]).encode())
    finally:
        os.close(fd)


def has_raw(attempts: str, stem: str) -> bool:
    """Returns True if an attempt has files that are not masked."""
    base = f"{attempts}/{raw_stem(stem)}."
    return any(os.access(base + end, os.F_OK, follow_symlinks=False) for end in _ENDINGS)


def remove_raw(attempts: str, stem: str, *endings: str) -> None:
    """Removes the files of an attempt that are not masked: those with these endings, or all."""
    for end in endings or _ENDINGS:
        remove_path(f"{attempts}/{raw_stem(stem)}.{end}")
        remove_path(f"{attempts}/{raw_stem(stem)}.{end}{_COPY}")


def mask_file(attempts: str, stem: str, suffix: str, masks: Masks, cap: int) -> None:
    """Masks a finished file and gives it its final name. Does nothing if there is no such file."""
    source, target = f"{attempts}/{raw_stem(stem)}.{suffix}", f"{attempts}/{stem}.{suffix}"
    try:
        fd = os.open(source, os.O_RDWR | os.O_NOFOLLOW | os.O_CLOEXEC)
    except FileNotFoundError:
        return
    try:
        _mask_open_file(fd, source, masks, cap)
    finally:
        os.close(fd)
    move_file(source, target)


def _mask_open_file(fd: int, path: str, masks: Masks, cap: int) -> None:
    """Masks the file at `path`, which `fd` refers to. Masks are written to a copy, so that an
    interruption cannot leave a part of a value. Only if there is no room for a copy, they are
    written to the file itself."""
    extents = list(_extents(fd, cap))
    if not any(_is_needed(fd, extent, masks) for extent in extents):
        return
    copy, before = path + _COPY, os.fstat(fd)
    try:
        _write_copy(fd, copy, extents, masks)
    except OSError:
        with suppress(FileNotFoundError):
            os.unlink(copy)
        for extent in extents:
            _mask_extent(fd, fd, extent, masks)
    else:
        os.rename(copy, path)
    # The modification time is that of the newest lines, so it must not change.
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def pieces_of(path: str) -> Iterator[bytes]:
    """Yields the content of a file."""
    with open(path, "rb") as file:
        while piece := file.read(_PIECE_BYTES):
            yield piece


def _extents(fd: int, cap: int) -> Iterator[_Extent]:
    """Yields the parts of a finished file. Its middle may be missing: then there is a line with the
    number of omitted bytes, or a hole if the disk was full."""
    size, head = os.fstat(fd).st_size, head_size(cap)
    found = None
    if size > head:
        found = _OMISSION.match(os.pread(fd, _MAX_OMISSION_BYTES, head))
    if found is not None:
        yield _Extent(0, head, False, True)
        yield _Extent(head + found.end(), size, True, False)
        return
    at = 0
    while at < size:
        try:
            start = os.lseek(fd, at, os.SEEK_DATA)
            at = os.lseek(fd, start, os.SEEK_HOLE)
        except OSError:
            return  # There is only a hole after `at`.
        yield _Extent(start, at, start > 0, at < size)


def _is_needed(fd: int, extent: _Extent, masks: Masks) -> bool:
    if extent.is_cut_before or extent.is_cut_after:
        return True
    at = extent.start
    while at < extent.stop:
        if masks.is_needed(os.pread(fd, min(_PIECE_BYTES + masks.reach, extent.stop - at), at)):
            return True
        at += _PIECE_BYTES
    return False


def _write_copy(fd: int, path: str, extents: list[_Extent], masks: Masks) -> None:
    size = os.fstat(fd).st_size
    target = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    try:
        os.ftruncate(target, size)
        end = 0
        for extent in extents:
            # The line about omitted bytes.
            if end < extent.start <= end + _MAX_OMISSION_BYTES:
                os.pwrite(target, os.pread(fd, extent.start - end, end), end)
            _mask_extent(fd, target, extent, masks)
            end = extent.stop
    finally:
        os.close(target)


def _mask_extent(source: int, target: int, extent: _Extent, masks: Masks) -> None:
    """Writes a masked part of `source` to `target`, which may be the same file."""
    #: The bytes from `start` on, as they were; those before `done` are written.
    data, start, done = b"", extent.start, extent.start
    while (at := start + len(data)) < extent.stop:
        piece = os.pread(source, min(_PIECE_BYTES, extent.stop - at), at)
        if not piece:
            return
        data += piece
        is_last = at + len(piece) >= extent.stop
        masked = masks.mask(
            data,
            cut_before=extent.is_cut_before and start == extent.start,
            cut_after=extent.is_cut_after and is_last,
        )
        # Later bytes may complete a value that has begun before `ready`.
        ready = start + len(data) - (0 if is_last else masks.reach)
        if ready > done:
            _write(target, masked[done - start : ready - start], done)
            done = ready
        begin = max(start, done - masks.reach)
        data, start = data[begin - start :], begin


def _write(fd: int, data: bytes, at: int) -> None:
    left = memoryview(data)
    while left:
        size = os.pwrite(fd, left, at)
        left, at = left[size:], at + size
