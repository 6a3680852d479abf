"""Reads the files of a version's partitions on a server, and checks uploaded partitions."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from functools import partial

from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.api.datasets.indexes import (
    MAX_INDEX_BYTES,
    Check,
    allow,
    check_packs,
    load_index,
    read_range,
    read_stored_index,
    refusing_damage,
    refusing_upload,
    require_usable,
)
from grampus.api.rights.uploads import Uploads
from grampus.api.schemas.datasets import StagePartitionsRequest
from grampus.datasets.blobs import Damaged
from grampus.datasets.entries import CHUNK_BYTES, DIGEST_BYTES, PLACE
from grampus.datasets.folder_selection import select_folders
from grampus.datasets.index import MAX_INDEX_BLOB, Index, Pack
from grampus.datasets.partitioned import OpenPartition, join_partitions
from grampus.domain.datasets.formats import FIRST_FORMAT, cache_key_of
from grampus.domain.datasets.partition_names import (
    LOOSE,
    describe_no_match,
    is_hidden,
    name_of,
    takes_all,
    why_invalid,
    with_parents,
)
from grampus.domain.datasets.partitions import Partition, PartitionChange
from grampus.domain.datasets.versions import MAX_BLOBS, MAX_FILES, pack_hashes, version_name
from grampus.errors import InvalidInput, NotFound, Problem, Refused, TooLarge, UsageError
from grampus.ledger.datasets.queries import StoredVersion
from grampus.ledger.runs.dataset_rows import VersionKey
from grampus.ledger.runs.partition_rows import StoredPartition, read_partitions
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.system.allowance import ITEM, JSON_BYTE, spend

#: How many partitions one request opens, and how many of their roots it reads at once.
MAX_OPENED, _AT_ONCE = 1_000, 50
#: The most files and bytes whose indexes it holds.
_MAX_FILES = 4 * MAX_FILES
_MAX_BYTES = MAX_INDEX_BYTES // (DIGEST_BYTES + PLACE.size) * CHUNK_BYTES


async def list_partitions(
    backend: Backend, stored: StoredVersion, selectors: Sequence[str] = ()
) -> list[StoredPartition]:
    spend(ITEM * stored.view.partitions)
    key = VersionKey(stored.view.name, stored.line, stored.view.version)
    return await backend.reads.query(_read_partitions, key, selectors)


def _read_partitions(
    queries: RunQueries, key: VersionKey, selectors: Sequence[str]
) -> list[StoredPartition]:
    with queries.database.transaction():
        return read_partitions(queries.database, key, selectors)


async def read_page(
    backend: Backend, stored: StoredVersion, selectors: Sequence[str], first: str, files: int
) -> tuple[Index, str | None]:
    """Returns an index with at least so many of the selected files, from the partition `first` on.
    If that takes too many partitions, it also returns the one to continue with."""
    if stored.view.depth is None:
        return _select_folders(stored, await read_stored_index(backend, stored), selectors), None
    rows = await list_partitions(backend, stored, selectors)
    if not rows and not takes_all(selectors):
        raise _no_match(stored, selectors)
    page, size, next = list[Partition](), 0, None
    for row in (row for row in rows if row.name >= first and row.partition.files):
        if files <= 0:
            break
        size += row.partition.size
        if len(page) == MAX_OPENED or size > _MAX_BYTES:
            next = row.name
            break
        page.append(row.partition)
        files -= row.partition.files
    return await _join(backend, stored, page), next


def _select_folders(stored: StoredVersion, index: Index, selectors: Sequence[str]) -> Index:
    try:
        selected, missing = select_folders(index, selectors)
    except UsageError as error:
        raise Refused(str(error)) from None
    if missing:
        raise _no_match(stored, missing)
    return selected


def _no_match(stored: StoredVersion, selectors: Sequence[str]) -> NotFound:
    shown = version_name(stored.view.name, stored.view.version)
    return NotFound(describe_no_match(shown, selectors[0]))


async def read_index_around(backend: Backend, stored: StoredVersion, path: str) -> Index:
    """Returns an index that has this file, if the version does."""
    if stored.view.depth is None:
        return await read_stored_index(backend, stored)
    folders = {LOOSE, *with_parents(path)}
    rows = (row.partition for row in await list_partitions(backend, stored))
    return await _join(backend, stored, [each for each in rows if each.path in folders])


async def read_differing(backend: Backend, versions: Sequence[StoredVersion]) -> list[Index]:
    """Returns the indexes of two versions, without the partitions that both have."""
    before, after = [
        set()
        if each.view.depth is None
        else {x.partition for x in await list_partitions(backend, each)}
        for each in versions
    ]
    differing = before ^ after
    size, files = sum(x.size for x in differing), sum(x.files for x in differing)
    if len(differing) > MAX_OPENED or size > _MAX_BYTES or files > _MAX_FILES:
        raise Refused(
            f"{len({each.path for each in differing}):,} partitions differ, which have too many"
            f" files to compare. To list them: grampus dataset show '{versions[1].view.name}/*'"
        )
    return [
        await read_stored_index(backend, each)
        if each.view.depth is None
        else await _join(backend, each, list(own & differing))
        for each, own in zip(versions, (before, after), strict=True)
    ]


async def _join(backend: Backend, stored: StoredVersion, partitions: list[Partition]) -> Index:
    with refusing_damage(stored):
        opened = {x.partition.name: x async for x in _open(backend, partitions, allow)}
        return join_partitions(opened)


async def _open(
    backend: Backend, partitions: list[Partition], check: Check
) -> AsyncIterator[OpenPartition]:
    """Each index has its root in `content.data`. Raises Damaged."""
    spend(25 * ITEM * len(partitions))
    await check([each.hash for each in partitions])
    for at in range(0, len(partitions), _AT_ONCE):
        some = partitions[at : at + _AT_ONCE]
        roots = await backend.blobs.read_local({each.hash: MAX_INDEX_BLOB for each in some})
        for each in some:
            root = roots.get(each.hash) or await read_range(backend, each.hash, 0, MAX_INDEX_BLOB)
            spend(2 * JSON_BYTE * len(root))
            content = replace(each.content, data=root)
            yield OpenPartition(each, await load_index(backend, content, check))


async def check_uploaded(
    uploads: Uploads, name: str, sender: str, asked: StagePartitionsRequest
) -> list[PartitionChange]:
    """Like `read_uploaded_index`, for some partitions."""
    partitions = [Partition(x.path, x.hash, x.size, x.files, b"") for x in asked.stored]
    _check_names([*(each.path for each in partitions), *asked.deleted])
    changes = [PartitionChange(name_of(path), None) for path in asked.deleted]
    require, needed, packs = (
        partial(require_usable, uploads, name, sender),
        list[str](),
        list[Pack](),
    )
    with refusing_upload(name):
        async for partition, index in _open(uploads.backend, partitions, require):
            fingerprint = bytes.fromhex(cache_key_of(index.content))
            if (
                index.inline_pack
                or index.format == FIRST_FORMAT
                or len(fingerprint) != DIGEST_BYTES
            ):
                raise Damaged(partition.hash, "is not the index of a partition")
            blobs = {partition.hash, *index.blobs}
            needed += blobs
            packs += index.packs.values()
            if len(needed) > MAX_BLOBS:
                raise TooLarge(
                    f"these partitions have over {MAX_BLOBS:,} parts: send fewer at once"
                )
            checked = replace(partition, fingerprint=fingerprint)
            changes.append(PartitionChange(checked.name, checked, pack_hashes(blobs)))
        check_packs(packs, await require(sorted(set(needed))))
    return changes


def _check_names(paths: list[str]) -> None:
    names = list(map(name_of, paths))
    for path, name in zip(paths, names, strict=True):
        why = name and why_invalid(name)
        if not why and ("\0" in path or any(map(is_hidden, path.split("/")))):
            why = "is hidden from readers"
        if names.count(name) > 1:
            why = "is given twice"
        if why:
            raise InvalidInput([Problem(why, field="path", found=repr(path[:100]))])
