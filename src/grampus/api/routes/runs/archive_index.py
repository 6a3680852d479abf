"""Finds files in the archive of an attempt, without reading its whole index for each one."""

from __future__ import annotations

import os
import struct
import threading
import zipfile
from typing import IO

_MAX_REMEMBERED = 2
#: The header before each file ends with the lengths of the two fields that follow it.
_HEADER = struct.Struct("<26xHH")
_indexes: dict[str, dict[str, zipfile.ZipInfo]] = {}
_lock = threading.Lock()


def index_of(hash: str, archive: IO[bytes]) -> dict[str, zipfile.ZipInfo]:
    """Returns the files in the blob `hash` by name. It blocks."""
    index = _indexes.get(hash) or zipfile.ZipFile(archive).NameToInfo
    with _lock:
        _indexes.pop(hash, None)
        _indexes[hash] = index
        if len(_indexes) > _MAX_REMEMBERED:
            del _indexes[next(iter(_indexes))]
    return index


def open_member(archive: IO[bytes], member: zipfile.ZipInfo) -> zipfile.ZipExtFile:
    """Like `ZipFile.open`. It blocks."""
    archive.seek(member.header_offset)
    archive.seek(sum(_HEADER.unpack(archive.read(_HEADER.size))), os.SEEK_CUR)
    return zipfile.ZipExtFile(archive, "r", member)
