"""Makes a version of a folder."""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import closing
from functools import partial
from hashlib import sha256
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from grampus.datasets import packing
from grampus.datasets.blobs import Store
from grampus.datasets.chunk_table import ChunkTable
from grampus.datasets.compression import compress
from grampus.datasets.entries import REPLACED_PATH, Entry, Totals, show_path
from grampus.datasets.index import Index, Pack, fits_inline, write_index
from grampus.datasets.listing import Found, changed, describe, list_folder
from grampus.datasets.progress import Meter, Progress
from grampus.datasets.reading import Secrets, check_names, hash_file, open_unchanged
from grampus.datasets.repacking import pack_bytes
from grampus.datasets.scans import Scan
from grampus.datasets.worker_notes import WorkerNotes
from grampus.domain.datasets.formats import FIRST_FORMAT, NEW_FORMAT_BLOB, NEWEST_FORMAT, Extension
from grampus.domain.datasets.partitions import DATA_BYTES
from grampus.domain.datasets.versions import MAX_BLOBS, Change, Content, pack_hashes
from grampus.domain.run import INLINE_LIMIT
from grampus.errors import TooLarge, UsageError
from grampus.ids import content_hash

#: Times that are closer than this count as equal, because some disks round them.
_SAME_TIME_NS = 1_000_000
#: A UUID in the name of a file, with or without dashes, as pandas, Spark and DuckDB write them.
_RANDOM = re.compile(rb"(?<![0-9a-f])[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}(?![0-9a-f]|.*/)")


class Committed(NamedTuple):
    change: Change
    #: The record to pass to the next `commit` or `restore` of this folder.
    scan: bytes


class AsPartition(NamedTuple):
    """A partition keeps its root in a blob, and all its files' bytes in packs."""

    #: It covers all partitions of the folder.
    scan: Scan
    store_pack: Store


def commit(
    dataset: str,
    folder: str | os.PathLike[str],
    base: Index | None,
    store: Store,
    *,
    format: int = NEWEST_FORMAT,
    scan: bytes = b"",
    path: str = "",
    leave_out: Iterable[str] = (),
    lost: Collection[str] = (),
    replaced: bytes = b"",
    notes_count: bool = True,
    on_skipped: Callable[[str], object] = lambda path: None,
    secrets: Secrets | None = None,
    progress: Progress | None = None,
    as_partition: AsPartition | None = None,
) -> Committed:
    """Stores the blobs that `base` lacks, one at a time, and never changes the folder. Without a
    base, the change always has content.

    If a dataset can't hold the folder, it raises UsageError or TooLarge with a path relative to the
    folder. It then has stored nothing, unless a file changed meanwhile.

    Args:
        format: The one to write, unless `base` has a newer one.
        scan: The folder's last record. It is only valid if no process had a file mapped then.
        path: Becomes `Content.path`.
        leave_out: Relative paths to treat as absent. A new folder that is named here, or that
            has such a path in it, is left out too if nothing else is in it.
        lost: Blobs of `base` that are missing or damaged. Their chunks are stored again.
        replaced: The bytes of REPLACED_FILE in `base`, for a folder that lacks that file.
        notes_count: Whether a change of REPLACED_FILE alone makes a version.
        on_skipped: Gets the path of each socket and named pipe, which are left out.
        secrets: Searches the new bytes and names.
        as_partition: Takes the place of `scan`, and makes `leave_out` apply to whole folders. The
            content then has its root in `data` too, however large that is.
    """
    top, skipped = os.fsencode(folder), frozenset(map(os.fsencode, leave_out))
    before = base.entries if base else {}
    format = max(format, base.format) if base else format
    list_all = partial(
        list_folder,
        top,
        before,
        skipped,
        format=format,
        shown=path,
        skips_folders=as_partition is not None,
    )
    listing = first = list_all(Meter(progress, "listing"), on_special=partial(_skip, on_skipped))
    itself = None
    if format > FIRST_FORMAT:
        itself = describe(b"", "folder", os.stat(top), base.top if base else None)
    if replaced and all(found.entry.path != REPLACED_PATH for found in first):
        carried = Found(before[REPLACED_PATH], data=replaced)
        listing = sorted([*first, carried], key=lambda found: found.entry.path)
    scanned = as_partition.scan if as_partition else Scan(top, scan)
    entries = _hash_files(top, listing, before, scanned, secrets, progress)
    if base and base.blobs.isdisjoint(lost) and _is_same(itself, entries, base, notes_count):
        change = Change(dataset, None)
    else:
        content, blobs, added = _store_version(
            top, itself, listing, entries, base, lost, store, progress, as_partition
        )
        change = Change(dataset, replace(content, path=path), pack_hashes(blobs), added)
    # A database and its log must be from the same moment, so check the folder as a whole.
    again = list_all(Meter(None, "listing"))
    if again != first:
        raise changed(min(found.entry.path for found in set(again) ^ set(first)))
    return Committed(change, b"" if as_partition else scanned.record())


def _skip(on_skipped: Callable[[str], object], path: bytes, status: os.stat_result) -> None:
    if not (stat.S_ISSOCK(status.st_mode) or stat.S_ISFIFO(status.st_mode)):
        raise UsageError(
            f"{show_path(path)} is a device, but a dataset holds only files, folders and links."
            " Remove it, or create it in another folder"
        )
    on_skipped(show_path(path))


def _hash_files(
    top: bytes,
    listing: Sequence[Found],
    before: Mapping[bytes, Entry],
    scan: Scan,
    secrets: Secrets | None,
    progress: Progress | None,
) -> list[Entry]:
    """Returns the entries with their digests."""
    scan.settle(found.stamp for found in listing if found.stamp)
    meter = Meter(progress, "reading", sum(found.entry.size for found in listing))
    entries = []
    for found in listing:
        entry, old = found.entry, before.get(found.entry.path)
        if secrets is not None:
            check_names(entry, old, secrets)
        if found.stamp is not None:
            if old and old.holes == entry.holes and scan.knows(found.stamp, old.digests):
                entry = replace(entry, digests=old.digests)
                meter.add(entry.size)
            else:
                # The worker's notes are full of hashes, in which a PIN could occur by chance.
                wanted = None if entry.is_replaced_list else secrets
                entry = replace(entry, digests=hash_file(top, found, old, wanted, meter))
            scan.add(found.stamp, entry.digests)
        entries.append(entry)
    return entries


def _is_same(
    itself: Entry | None, entries: Sequence[Entry], base: Index, notes_count: bool
) -> bool:
    """`itself` is the top folder. It is None in format 1, where only files have times."""
    now, before = (
        [entry for entry in side if notes_count or not entry.is_replaced_list]
        for side in ([itself or base.top, *entries], [base.top, *base.entries.values()])
    )
    if len(now) != len(before):
        return False
    for new, old in zip(now, before, strict=True):
        if replace(new, mtime_ns=old.mtime_ns, places=old.places) != old:
            return False
        has_time = (itself is not None or new.kind == "file") and not new.is_replaced_list
        if has_time and abs(new.mtime_ns - old.mtime_ns) >= _SAME_TIME_NS:
            return False
    return True


def _fingerprint(
    top: bytes, listing: Sequence[Found], entries: Sequence[Entry], *, is_partition: bool
) -> bytes:
    """The first DATA_BYTES of a partition's also ignore the random parts of its files' names."""
    files, replaced = [], {}
    for found, entry in zip(listing, entries, strict=True):
        if entry.is_replaced_list:  # It decides which deployed files a task sees.
            with open_unchanged(top, found) as file:
                replaced = WorkerNotes.decode(file.read(0, entry.size)).replaced
        else:
            files.append(replace(entry, mtime_ns=0))
    exact = sha256(msgspec.msgpack.encode((files, replaced))).digest()
    if not (is_partition and any(_RANDOM.search(each.path) for each in files)):
        return exact
    unnamed = (replace(each, path=_RANDOM.sub(b"/", each.path)) for each in files)
    data = sha256(msgspec.msgpack.encode((sorted(map(msgspec.msgpack.encode, unnamed)), replaced)))
    return data.digest()[:DATA_BYTES] + exact[DATA_BYTES:]


def _store_version(
    top: bytes,
    itself: Entry | None,
    listing: Sequence[Found],
    entries: Sequence[Entry],
    base: Index | None,
    lost: Collection[str],
    store: Store,
    progress: Progress | None,
    as_partition: AsPartition | None,
) -> tuple[Content, set[str], int]:
    """Returns the content, all blobs that it needs, and how many of its bytes are new."""
    # A root that `base` came with as a blob may be one only while an attempt runs.
    stored = base.blobs.difference(lost, [base.content.hash]) if base else frozenset[str]()

    def store_new(data: bytes, store: Store = store) -> str:
        if (hash := content_hash(data)) not in stored:
            store(hash, data)
        return hash

    def store_pack(data: bytes) -> Pack:
        put = as_partition.store_pack if as_partition else store
        if itself is not None and (smaller := compress(data)):
            return Pack(store_new(smaller, put), len(data), len(smaller))
        return Pack(store_new(data, put), len(data))

    size = sum(entry.size for entry in entries)
    is_small = as_partition is None and fits_inline(entries)
    packs = {} if base is None or is_small else dict(base.packs)
    packs = {number: pack for number, pack in packs.items() if pack.hash in stored}
    table = ChunkTable(entries)
    added = packing.reuse_packs(table, base, packs)
    packs = {number: packs[number] for number in packs.keys() & table.pack}

    meter, inline = Meter(progress, "storing", packing.unstored_bytes(table)), b""
    with closing(packing.read_unstored(top, listing, table, meter)) as chunks:
        if is_small:
            inline = packing.fill_inline_pack(table, chunks)
        else:
            packs |= packing.fill_packs(table, chunks, pack_bytes(size), store_pack)

    placed = (replace(e, places=p) for e, p in zip(entries, table.places(), strict=True))
    extension = None
    if itself is not None:
        compressed = {n: pack.compressed for n, pack in sorted(packs.items()) if pack.compressed}
        fingerprint = _fingerprint(top, listing, entries, is_partition=as_partition is not None)
        extension = Extension(fingerprint, itself.mode, itself.mtime_ns, compressed)
    root, pieces = write_index(placed, packs, inline, extension)
    blobs = {pack.hash for pack in packs.values()}
    for piece in pieces.values():
        blobs.add(store_new(piece))
        meter.add(0)
    is_inline = len(root) <= INLINE_LIMIT
    if as_partition or not is_inline:
        blobs.add(store_new(root))
    if extension is not None and not is_inline:
        blobs.add(store_new(NEW_FORMAT_BLOB))
    if len(blobs) > MAX_BLOBS:
        raise TooLarge(f"the folder needs more than {MAX_BLOBS:,} blobs. Use several datasets")
    totals = Totals()
    for entry in entries:
        totals.add(entry)
    data = root if as_partition or is_inline else None
    content = Content(content_hash(root), data, totals.size, totals.files)
    return content, blobs, min(added, totals.size)
