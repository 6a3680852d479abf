"""Writes the result of an attempt to `$GRAMPUS_OUTPUT`, without a copy of it in memory.

A large pickle has the format of `domain.values.layout` and no header, so that the worker can link
the file into its store. If the worker allows it, the file is a draft (`draft_writer`).
"""

from __future__ import annotations

import os
import pickle
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from types import NoneType
from typing import TYPE_CHECKING, Any, BinaryIO

from grampus.domain.run import INLINE_LIMIT
from grampus.domain.values import layout
from grampus.domain.values.trailer import Description, encode_trailer
from grampus.system.disk_space import FULL_DISK, require_room
from grampus.system.own_changes import differs_from, original_of
from grampus.tasks.failure import TaskFailure
from grampus.tasks.own_temporary import own_tmpdir
from grampus.tasks.results.output import check_size, mark_returned, write_value
from grampus.tasks.secret_values import held
from grampus.tasks.spec import Spec
from grampus.tasks.values.carried_files import OWN, RECEIVED, TMPDIR, UNPACKED, CarriedFiles, walk
from grampus.tasks.values.encoding import encode, encode_plain, not_picklable, without_view
from grampus.tasks.values.memory import MIN_MAPPED_BYTES
from grampus.tasks.values.pickler import ResultPickler
from grampus.tasks.values.preview import preview_of
from grampus.tasks.values.waiting_result import wait_with_result

if TYPE_CHECKING:
    from grampus.tasks.masking.masks import Masks

#: The disk is checked after this many bytes, because other tasks write to it too.
_PIECE_BYTES = 16 * 1024 * 1024
#: How often a result is written while the disk keeps filling up.
_MAX_TRIES = 100


def write_result(output: str, result: Any, spec: Spec, folder: str) -> None:
    """`folder` is where the attempt has started. Raises TaskFailure."""
    if type(result) not in (NoneType, bool, int, float):  # Encoding anything else might crash.
        mark_returned(output)
    result, paths, carried = without_view(result), list[Path](), set[str]()
    own = (spec.bundle or folder).encode(errors="replace")
    # Workers of earlier releases name no scratch folder, and need a header.
    if encoded := encode_plain(result) if spec.scratch else encode(result, spec.outlined):
        if len(encoded[1]) > MIN_MAPPED_BYTES:
            wait_with_result(os.path.dirname(output), len(encoded[1]), spec.scratch)
        write_value(output, *encoded)
        names_folder = own in encoded[1]
    else:
        files = _files_of(spec, folder)
        names_folder = _write_patiently(output, result, files, spec, own)
        paths = [path for path, name in files.names.items() if not name]
        carried = files.paths()
    if UNPACKED:
        from grampus.tasks.results.returned_paths import check_input_folders

        check_input_folders(result, spec, carried, folder)
    if spec.result_is_read and (temporary := own_tmpdir()):
        if not encoded or os.fsencode(temporary) in encoded[1]:
            _check_temporary(result, temporary)
    if names_folder or paths:
        from grampus.tasks.results.returned_paths import record_returned_paths

        record_returned_paths(result, paths, (folder, spec.bundle))


def _check_temporary(result: Any, folder: str) -> None:
    if os.path.isdir(folder) and os.listdir(folder):
        from grampus.tasks.results.returned_paths import refuse_temporary_strings

        refuse_temporary_strings(result, folder)


def _files_of(spec: Spec, folder: str) -> CarriedFiles:
    def travels(path: Path) -> bool:
        if path.is_absolute():
            return True
        # A relative path also names its file among the `files`, or in the reader's own bundle.
        return not spec.files_are_read and any(
            differs_from(original_of(name, spec.bundle or "", spec.source), name, status)
            for name, status in walk(str(path))
        )

    own = filter(None, (spec.bundle, folder if spec.task.cwd is None else None))
    roots = {**dict.fromkeys(own, OWN), spec.scratch: RECEIVED}
    if temporary := own_tmpdir():
        roots[temporary] = TMPDIR
    return CarriedFiles(roots, travels)


class _Output:
    """The output file. Bytes stay in memory until it is clear that the result is large."""

    def __init__(self, path: str, sought: bytes) -> None:
        self.path, self.small = path, bytearray()
        self.file: BinaryIO | None = None
        #: How many bytes the file has, and how many it will have at least.
        self.size = self.needed = layout.HEAD_BYTES
        #: A text to look for in the pickle, and whether it was there.
        self._sought, self.has_found = sought, False
        #: The parts that aren't written yet, by their positions in the file.
        self._held: dict[int, memoryview] = {}

    def write(self, data: Any) -> None:
        """Adds a part of the inner pickle."""
        self.has_found = self.has_found or (type(data) is bytes and self._sought in data)
        view = pickle.PickleBuffer(data).raw()
        if self.file is None and self.size + len(view) < MIN_MAPPED_BYTES:
            self.small += view
            self.size += len(view)
        else:
            self.append(view)

    def expect(self, size: int) -> None:
        self.needed = max(self.needed, self.size + size)
        check_size(self.needed)
        if self.needed > MIN_MAPPED_BYTES:
            require_room(os.path.dirname(self.path), size)

    def append(self, data: bytes | memoryview) -> None:
        for start in range(0, len(data), _PIECE_BYTES):
            self.expect(len(data) - start)
            self.size += self._at(self.size).write(data[start : start + _PIECE_BYTES])

    def hold(self, data: bytes | memoryview) -> None:
        """Like `append`, for what is in memory anyway. `finish` decides where it goes."""
        if data:
            self._held[self.size] = memoryview(data)
            self.size += len(data)

    def finish(self, inner_size: int, spec: Spec) -> None:
        check_size(self.size)
        # The head comes last, so that an incomplete file is never taken for a result.
        parts = self._held | {0: memoryview(layout.head(inner_size))}
        with self._at(0) as file:
            file.truncate(self.size)
            if spec.columns is not None and self.size >= MIN_MAPPED_BYTES:
                from grampus.tasks.results.draft_writer import write_draft

                parts = write_draft(file, self.size, parts, spec)
            for position, part in parts.items():
                for start in range(0, len(part), _PIECE_BYTES):
                    if self.size > MIN_MAPPED_BYTES:
                        require_room(os.path.dirname(self.path), len(part) - start)
                    self._at(position + start).write(part[start : start + _PIECE_BYTES])

    def _at(self, position: int) -> BinaryIO:
        if self.file is None:
            self.file = open(self.path, "w+b", opener=_open_without_truncating)
            self.file.write(layout.head(0) + self.small)
        self.file.seek(position)
        return self.file

    def discard(self) -> None:
        if self.file is not None:
            with suppress(OSError):
                self.file.close()
            os.truncate(self.path, 0)
            mark_returned(self.path)


def _open_without_truncating(path: str, flags: int) -> int:
    """After a truncation, ext4 would wait for the disk at `close`."""
    return os.open(path, flags & ~os.O_TRUNC, 0o600)


def _write_patiently(
    path: str, result: Any, files: CarriedFiles, spec: Spec, sought: bytes
) -> bool:
    """Starts over when a full disk has room again. Returns True if the pickle contains `sought`."""
    for _ in range(_MAX_TRIES):
        output = _Output(path, sought)
        try:
            _write_pickle(output, result, files, spec)
            return output.has_found
        except Exception as error:
            output.discard()
            if isinstance(error, TaskFailure):
                raise
            if not isinstance(error, OSError) or error.errno not in FULL_DISK:
                raise not_picklable(result, error) from error
        wait_with_result(os.path.dirname(path), output.needed + _PIECE_BYTES, spec.scratch)
    raise TaskFailure("the disk, or the quota on it, has no room for its result")


def _write_pickle(output: _Output, result: Any, files: CarriedFiles, spec: Spec) -> None:
    pickler = ResultPickler(output, files, spec.outlined, is_stored=True)
    outline, masks = None, _masks()
    pickler.dump(result)
    if spec.outlined:
        from grampus.tasks.values.outline import outline_of

        outline = outline_of(result, pickler)
        if pickler.parts:
            pickler.dump(pickler.parts)  # This only points to objects in the first pickle.
    if masks is not None:
        files.check_secrets(masks)
    outside = {path for path, name in files.names.items() if not name}
    preview = preview_of(result, str if masks is None else masks.mask_text, outside)
    archive = next((n for n, each in enumerate(pickler.buffers) if each is files.placeholder), None)
    description = Description(
        preview,
        pickler.library_versions(),
        files.own_paths(),
        archive=archive,
        temporary=_temporary_paths(outside),
    )
    trailer = encode_trailer(description, outline)
    if output.file is None and not pickler.buffers and not pickler.parts:
        write_value(output.path, "pickle", bytes(output.small) + trailer)
        return
    inner_size = output.size - layout.HEAD_BYTES
    buffers: list[tuple[int, Iterable[bytes | memoryview]]] = [
        files.archive() if each is files.placeholder else (len(each.raw()), [each.raw()])
        for each in pickler.buffers
    ]
    output.expect(sum(size for size, _ in buffers))
    output.hold(layout.BUFFERS)
    for buffer, (size, pieces) in zip(pickler.buffers, buffers, strict=True):
        output.hold(layout.buffer_head(output.size, size))
        add = output.append if buffer is files.placeholder else output.hold
        for piece in pieces:
            add(piece)
    # The padding makes it a blob, to which the elements of a `map` can refer.
    output.hold(layout.END.ljust(INLINE_LIMIT - output.size, b"\0") + trailer)
    output.finish(inner_size, spec)


def _temporary_paths(paths: Iterable[Path]) -> tuple[str, ...]:
    """Returns `Description.temporary`."""
    folders = "/tmp/", "/var/tmp/", os.path.join(os.environ.get("TMPDIR") or "/tmp", "")
    below = sorted(text for text in map(str, paths) if text.startswith(folders))
    return tuple(text for text in below[:20] if text.isprintable() and os.path.exists(text))


def _masks() -> Masks | None:
    if not held().values:
        return None
    from grampus.tasks.masking.masks import Masks

    return Masks(held().values)
