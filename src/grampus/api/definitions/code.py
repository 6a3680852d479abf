"""Reads files from stored bundles. Clients make bundles, so every read has a limit."""

from __future__ import annotations

import asyncio
import io
import tempfile
import weakref
import zipfile
import zlib
from contextlib import ExitStack
from typing import IO

from grampus.api.backend import Backend
from grampus.api.offloading.archives import spend_on_archive
from grampus.api.requests.bodies import BUNDLE_LIMIT
from grampus.errors import NotFound
from grampus.system.allowance import spend
from grampus.system.text_files import to_text

#: Maximum number of bytes of a file that are shown.
TEXT_LIMIT = 1024 * 1024
#: Larger bundles are read from a temporary file.
_IN_MEMORY = 16 * 1024 * 1024
#: In microseconds.
_COPIED_BYTE = 0.002
_MAX_FILES = 10_000
_BROKEN = (zipfile.BadZipFile, zlib.error, RuntimeError, ValueError, EOFError, OSError)
#: The other methods don't limit how much they unpack at once.
_METHODS = (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED)


class Code:
    """The files of one bundle. What is not a zip has none."""

    def __init__(self, file: IO[bytes] | None = None) -> None:
        """Takes over `file`, and closes it when this object goes."""
        file = file or io.BytesIO()
        weakref.finalize(self, file.close)
        self.files: dict[str, zipfile.ZipInfo] = {}
        try:
            self._archive = zipfile.ZipFile(file)
        except _BROKEN:
            return
        entries = (each for each in self._archive.infolist() if not each.filename.endswith("/"))
        ordered = sorted(entries, key=lambda each: each.filename)[:_MAX_FILES]
        self.files = {each.filename: each for each in ordered}

    def read(self, path: str, limit: int) -> bytes | None:
        """Returns the first `limit` bytes of a file, or None if it can't be unpacked."""
        entry = self.files[path]
        if entry.compress_type not in _METHODS:
            return None
        try:
            with self._archive.open(entry) as file:
                return file.read(limit)
        except _BROKEN:
            return None

    def text(self, path: str, limit: int = TEXT_LIMIT) -> str | None:
        """Returns the first `limit` bytes of a file as text, or None if it is binary."""
        if (data := self.read(path, limit)) is None:
            return None
        text = to_text(data, "replace", needs_mark=True)
        return None if "\0" in text else text


async def read_code(backend: Backend, hash: str | None) -> Code | None:
    """Returns the files of a bundle, or None if it is not stored."""
    if hash is None:
        return Code()
    try:
        return await open_code(backend, hash)
    except NotFound:
        return None


async def open_code(backend: Backend, hash: str) -> Code:
    """Returns the files of a bundle. Raises NotFound."""
    with ExitStack() as stack:
        file = stack.enter_context(tempfile.SpooledTemporaryFile(_IN_MEMORY))
        async for piece in backend.blobs.open(hash):
            if file.tell() + len(piece) > BUNDLE_LIMIT:  # A blob of another kind.
                return Code()
            spend(_COPIED_BYTE * len(piece))
            await asyncio.to_thread(file.write, piece)
        await asyncio.to_thread(spend_on_archive, file)
        stack.pop_all()
    return await asyncio.to_thread(Code, file)
