"""Lets a work process read one file of a stored version."""

from __future__ import annotations

import asyncio
import io
import math
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, nullcontext
from functools import cache
from typing import IO, TypeVar

from grampus.api.backend import Backend
from grampus.datasets.blobs import Damaged
from grampus.datasets.stored_file import StoredFile
from grampus.domain.datasets.damage import describe_damage
from grampus.domain.datasets.records import is_records
from grampus.domain.datasets.versions import version_name
from grampus.errors import NotFound, Refused
from grampus.ledger.datasets.queries import StoredVersion
from grampus.system.allowance import spend

T = TypeVar("T")
#: The most that one request reads of a file.
MAX_READ_BYTES = 256 * 1024**2


async def read_file(
    backend: Backend, stored: StoredVersion, path: str, read: Callable[[IO[bytes]], T]
) -> T:
    """Calls `read` with the open file. The route needs `may_be_heavy`."""
    from grampus.api.datasets.partitions import read_index_around

    name, version = stored.view.name, stored.view.version
    require_files(name)
    spend(math.inf)  # A small file can be hard to parse, so the server never does it itself.
    index, loop = await read_index_around(backend, stored, path), asyncio.get_running_loop()
    files = (x for x in index.entries.values() if x.kind == "file" and not x.is_replaced_list)
    if (entry := next((each for each in files if each.name == path), None)) is None:
        raise NotFound(f"{version_name(name, version)} has no file {path}")

    @cache
    def fetch(hash: str) -> AbstractContextManager[IO[bytes]]:
        opening = asyncio.run_coroutine_threadsafe(backend.blobs.open_file(hash), loop)
        return nullcontext(packs.enter_context(opening.result()))

    try:
        with ExitStack() as packs:
            file = io.BufferedReader(StoredFile(index, entry, fetch, MAX_READ_BYTES))
            return await asyncio.to_thread(read, file)
    except Damaged as error:
        backend.blobs.distrust(error.blob)
        raise Refused(describe_damage(name, version, error.blob, error.problem)) from None


def require_files(name: str) -> None:
    if is_records(name):
        raise Refused(f"records become a file when you download them: grampus dataset get {name}")
