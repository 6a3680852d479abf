"""Reads the index of a version on a server, and checks the one that a client has uploaded."""

from __future__ import annotations

import asyncio
import io
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import IO

from grampus.api.backend import Backend
from grampus.api.rights.uploads import Uploads
from grampus.datasets.blobs import MISSING, Damaged
from grampus.datasets.compression import expand
from grampus.datasets.index import MAX_INDEX_BLOB, Index, Pack, list_pieces, read_index
from grampus.domain.datasets.damage import describe_damage
from grampus.domain.datasets.versions import MAX_BLOBS, Content
from grampus.errors import NotFound, Refused, TooLarge
from grampus.ledger.datasets.queries import StoredVersion, find_own_blobs
from grampus.system.allowance import JSON_BYTE, spend

#: The most that all pieces of an index can have. 100,000 files with 64 GiB need about a fifth.
MAX_INDEX_BYTES = 256 * 1024**2
#: It can refuse blobs before they are read.
Check = Callable[[Sequence[str]], Awaitable[object]]


async def read_stored_index(backend: Backend, stored: StoredVersion) -> Index:
    """For a version without partitions. Raises Refused if it is damaged."""
    with refusing_damage(stored):
        return await load_index(backend, stored.content, allow)


async def allow(hashes: Sequence[str]) -> None:
    """For a version that the ledger has accepted."""


@contextmanager
def refusing_damage(stored: StoredVersion) -> Iterator[None]:
    try:
        yield
    except Damaged as error:
        name, version = stored.view.name, stored.view.version
        raise Refused(describe_damage(name, version, error.blob, error.problem)) from None


async def read_uploaded_index(uploads: Uploads, name: str, sender: str, content: Content) -> Index:
    """Raises Refused unless the index is valid, has the size and files of `content`, and needs
    only stored blobs that the caller may use."""
    require = partial(require_usable, uploads, name, sender)
    with refusing_upload(name):
        index = await load_index(uploads.backend, content, require)
        check_packs(index.packs.values(), await require(sorted(index.blobs)))
    return index


@contextmanager
def refusing_upload(name: str) -> Iterator[None]:
    try:
        yield
    except Damaged as error:
        raise Refused(f"nothing was added to dataset {name}: {error}. Upload it again") from None


def check_packs(packs: Iterable[Pack], sizes: Mapping[str, int]) -> None:
    for pack in packs:
        if sizes[pack.hash] != (size := pack.compressed or pack.size):
            raise Damaged(pack.hash, f"has {sizes[pack.hash]} bytes, not {size}")


async def require_usable(
    uploads: Uploads, name: str, sender: str, hashes: Sequence[str]
) -> dict[str, int]:
    """Like `usable_sizes`, but raises Damaged unless that has them all."""
    sizes = await usable_sizes(uploads, name, sender, hashes) if hashes else {}
    if missing := [hash for hash in hashes if hash not in sizes]:
        raise Damaged(missing[0], MISSING)
    return sizes


async def usable_sizes(
    uploads: Uploads, name: str, sender: str, hashes: Sequence[str]
) -> dict[str, int]:
    """Returns the size of each stored blob that the dataset has, or that the caller may use."""
    backend = uploads.backend
    own = await backend.reads.query(find_own_blobs, name, list(hashes), sender)
    foreign = set(await uploads.foreign([hash for hash in hashes if hash not in own]))
    allowed = [hash for hash in hashes if hash not in foreign]
    sizes = await backend.blobs.sizes(allowed) if allowed else {}
    return {hash: size for hash, size in sizes.items() if size >= 0}


async def load_index(backend: Backend, content: Content, check: Check) -> Index:
    """Raises Damaged."""
    loaded: dict[str, bytes] = {}

    async def load(hashes: Sequence[str]) -> None:
        await check(hashes)
        total = 0
        for hash in hashes:
            loaded[hash] = await read_range(backend, hash, 0, MAX_INDEX_BLOB)
            spend(2 * JSON_BYTE * len(loaded[hash]))
            if (total := total + len(loaded[hash])) > MAX_INDEX_BYTES:
                raise TooLarge("the list of files is too long. Use several datasets")

    def fetch(hash: str) -> IO[bytes]:
        return io.BytesIO(loaded[hash])

    if content.data is None:
        await load([content.hash])
    pieces = list_pieces(content, fetch)
    await load(pieces if len(pieces) <= MAX_BLOBS else [])  # `read_index` refuses more.
    return await asyncio.to_thread(read_index, content, fetch)


async def read_range(
    backend: Backend, hash: str, offset: int, length: int, *, expands: bool = False
) -> bytes:
    """Raises Damaged if there is no such blob. `expands` reads a compressed pack's plain bytes."""

    def read() -> bytes:
        plain = expand(file, hash) if expands else file
        plain.seek(offset)
        return plain.read(length)

    try:
        file = await backend.blobs.open_file(hash)
    except NotFound:
        raise Damaged(hash, MISSING) from None
    with file:
        return await asyncio.to_thread(read)
