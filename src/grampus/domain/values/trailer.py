"""What follows a pickled result: its description, then its outline (`domain.flow.outline`).

Each is optional, and consists of JSON, its length and a mark. Unpickling ignores bytes after the
end of a pickle.
"""

from __future__ import annotations

from typing import BinaryIO, NamedTuple

import msgspec
from msgspec import Struct

DESCRIPTION, OUTLINE = b"\0summary", b"\0outline"
FOOTER_BYTES = 16
#: A larger section is not read.
_MAX_SECTION_BYTES = 64 * 1024 * 1024
_TOO_LARGE = b'{"opaque":"value of more than 64 MiB"}'


class Preview(Struct, frozen=True, omit_defaults=True):
    """What a pickled result looks like.

    `type`: such as `pandas.DataFrame`.
    `shape`: the length of each dimension, if it has any.
    `columns`: name and type of the first columns of a table or array.
    `rows`: its first rows, as text.
    `text`: the beginning of any other value.
    """

    type: str
    shape: tuple[int, ...] = ()
    columns: tuple[tuple[str, str], ...] = ()
    rows: tuple[tuple[str, ...], ...] = ()
    text: str = ""


class Description(Struct, frozen=True, omit_defaults=True):
    preview: Preview | None = None
    #: Versions of the libraries whose objects it contains, by module.
    libraries: dict[str, str] = {}
    #: The paths whose content it carries, relative to the folder of its attempt.
    carried: tuple[str, ...] = ()
    #: True if its buffers are other results (`references`).
    joins: bool = False
    #: Hash and complete size of each of them, if they are stored as blobs of their own.
    references: tuple[tuple[str, int], ...] = ()
    #: Its size once the references are filled in; 0 if it has none.
    complete_size: int = 0
    #: All blobs that it or its outline refers to, also indirectly.
    needs: tuple[str, ...] = ()
    #: If `keep` has released the result: the error that says so.
    expired: str = ""
    #: Which of its buffers has the content of its paths (`tasks.values.carried_files`).
    archive: int | None = None
    #: Some of its paths that led to something in the temporary directory of its worker.
    temporary: tuple[str, ...] = ()
    #: For the index of a split result: where each column belongs in the rest (`columns`).
    cuts: tuple[int, ...] = ()


class Trailer(NamedTuple):
    description: Description
    outline: bytes | None
    #: Where the pickle ends.
    start: int


def section(content: bytes, mark: bytes) -> bytes:
    return content + len(content).to_bytes(8) + mark


def encode_trailer(description: Description, outline: bytes | None = None) -> bytes:
    described = section(msgspec.json.encode(description), DESCRIPTION)
    return described if outline is None else described + section(outline, OUTLINE)


def read_trailer(file: BinaryIO, *, with_outline: bool = False) -> Trailer:
    """Reads only the end of a result. One of an earlier release has an empty description."""
    outline, description = None, Description()
    end, size = _find(file, file.seek(0, 2), OUTLINE)
    if size and with_outline:
        file.seek(end)
        outline = file.read(size) if size <= _MAX_SECTION_BYTES else _TOO_LARGE
    start, size = _find(file, end, DESCRIPTION)
    if 0 < size <= _MAX_SECTION_BYTES:
        file.seek(start)
        try:
            description = msgspec.json.decode(file.read(size), type=Description)
        except (msgspec.DecodeError, ValueError, RecursionError):
            start = end  # The task has written its output file by itself.
    return Trailer(description, outline, start)


def _find(file: BinaryIO, end: int, mark: bytes) -> tuple[int, int]:
    """Returns start and size of the section before `end`. Without one, the size is 0."""
    file.seek(max(end - FOOTER_BYTES, 0))
    footer = file.read(FOOTER_BYTES)
    size = int.from_bytes(footer[:8])
    start = end - FOOTER_BYTES - size
    return (start, size) if footer[8:] == mark and start >= 0 else (end, 0)
