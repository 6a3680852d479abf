"""Commits a folder as partitions, and joins partitions into an index that `restore` can use."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from tempfile import TemporaryDirectory
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from grampus.datasets.blobs import Damaged, Fetch, Store
from grampus.datasets.commit import AsPartition, commit
from grampus.datasets.entries import PLACE, Entry, is_plain_path, parent_of
from grampus.datasets.index import Index, Pack, read_index
from grampus.datasets.partition_layout import Layout
from grampus.datasets.progress import Progress, Step
from grampus.datasets.reading import Secrets, check_names
from grampus.datasets.scans import Scan
from grampus.domain.datasets.formats import NEWEST_FORMAT, cache_key_of
from grampus.domain.datasets.partition_names import LOOSE
from grampus.domain.datasets.partitions import MAX_CHANGED_BLOBS, Partition, PartitionChange
from grampus.domain.datasets.versions import Content, unpack_hashes
from grampus.errors import TooLarge, UsageError
from grampus.ids import content_hash
from grampus.system.file_times import UNMODIFIED_MTIME_NS


class OpenPartition(NamedTuple):
    partition: Partition
    contents: Index


class CommittedPartitions(NamedTuple):
    changes: list[PartitionChange]
    #: How many bytes were new.
    added: int
    #: As in `Committed`.
    scan: bytes


def open_partitions(partitions: Sequence[Partition], fetch: Fetch) -> dict[str, OpenPartition]:
    """Returns them by name. It fetches their indexes, but no packs. Raises Damaged."""
    return {each.name: OpenPartition(each, read_index(each.content, fetch)) for each in partitions}


def join_partitions(opened: Mapping[str, OpenPartition]) -> Index:
    """Returns the index of a folder that has these partitions. Nothing stores it, and it can
    exceed the limits of a version. Raises Damaged."""
    entries, packs = dict[bytes, Entry](), dict[int, Pack]()
    partitions = [opened[name] for name in sorted(opened)]  # The loose files come first.
    for partition, index in partitions:
        folder = partition.path.encode()
        if index.inline_pack or (folder and not is_plain_path(folder)):
            raise Damaged(partition.hash, "is not the index of a partition")
        numbers = {old: new for new, old in enumerate(index.packs, len(packs) + 1)}
        packs |= {numbers[old]: pack for old, pack in index.packs.items()}
        entries[folder] = replace(index.top, path=folder)
        for entry in index.entries.values():
            moved = _move(entry, folder + b"/" if folder else b"", numbers)
            entries[moved.path] = moved
        _add_parents(entries, folder)
    top = entries.pop(b"", Entry(b"", "folder", 0o755, UNMODIFIED_MTIME_NS))
    rows = [each.partition for each in partitions]
    size, files = sum(row.size for row in rows), sum(row.files for row in rows)
    content = Content(content_hash(msgspec.msgpack.encode(rows)), None, size, files)
    blobs = frozenset(hash for each in partitions for hash in each.contents.blobs)
    return Index(content, dict(sorted(entries.items())), packs, b"", blobs, top, NEWEST_FORMAT)


def _move(entry: Entry, prefix: bytes, numbers: Mapping[int, int]) -> Entry:
    places = b"".join(PLACE.pack(numbers[pack], offset) for pack, offset in entry.each_place())
    same_as = entry.same_as and prefix + entry.same_as
    return replace(entry, path=prefix + entry.path, places=places, same_as=same_as)


def _add_parents(entries: dict[bytes, Entry], path: bytes) -> None:
    """A folder above partitions has the time of the newest one."""
    mtime_ns = entries[path].mtime_ns
    while path:
        path = parent_of(path)
        if path in entries:
            mtime_ns = max(mtime_ns, entries[path].mtime_ns)
        entries[path] = Entry(path, "folder", 0o755, mtime_ns)


def commit_partitions(
    folder: str | os.PathLike[str],
    layout: Layout,
    bases: Mapping[str, OpenPartition],
    store: Store,
    *,
    store_pack: Store | None = None,
    scan: bytes = b"",
    path: str = "",
    lost: Collection[str] = (),
    on_skipped: Callable[[str], object] = lambda path: None,
    secrets: Secrets | None = None,
    progress: Progress | None = None,
) -> CommittedPartitions:
    """Does for each partition of the layout what `commit` does, which describes the arguments. One
    without a base always counts as changed. `store_pack` gets the files' bytes, and `store` then
    only the indexes."""
    scanned, changes = Scan(os.fsencode(folder), scan), list[PartitionChange]()
    added = done = blob_count = 0

    def on_progress(step: Step, amount: int, total: int) -> None:
        if progress is not None:
            progress("storing", done + (amount if step == "storing" else 0), layout.size)

    for name, relative in sorted(layout.paths.items()):
        old = bases.get(name)
        base = old.contents if old and old.partition.path == relative else None
        if secrets is not None and base is None:
            check_names(Entry(relative.encode(), "folder"), None, secrets)
        others = [other for other in layout.paths.values() if other] if name == LOOSE else []
        with ExitStack() as stack:
            source = os.path.join(folder, relative) if relative else os.fspath(folder)
            if name in layout.emptied and not os.path.lexists(source):
                source = stack.enter_context(TemporaryDirectory())
                os.chmod(source, 0o755)
            try:
                change, _ = commit(
                    "", source, base, store, path=path and f"{path}/{relative}".rstrip("/"),
                    leave_out=others, lost=lost, on_skipped=partial(_below, relative, on_skipped),
                    secrets=secrets, progress=on_progress,
                    as_partition=AsPartition(scanned, store_pack or store),
                )  # fmt: skip
            except (UsageError, TooLarge) as error:
                raise type(error)(f"in the partition {relative or '/'}, {error}") from None
        if (content := change.content) is None:
            done += old.partition.size if old else 0
            continue
        done, added = done + content.size, added + change.added
        fingerprint = bytes.fromhex(cache_key_of(content))
        partition = Partition(relative, content.hash, content.size, content.files, fingerprint)
        changes.append(PartitionChange(name, partition, change.blobs))
        if (blob_count := blob_count + len(unpack_hashes(change.blobs))) > MAX_CHANGED_BLOBS:
            raise TooLarge(
                f"its partitions need more than {MAX_CHANGED_BLOBS:,} blobs together. Write fewer"
                " of them at a time"
            )
    changes += (PartitionChange(name, None) for name in layout.deleted)
    return CommittedPartitions(changes, added, scanned.record())


def _below(folder: str, on_path: Callable[[str], object], path: str) -> None:
    on_path(f"{folder}/{path}" if folder else path)
