"""Writes and reads the index of a version. What it reads may come from anybody."""

from __future__ import annotations

import dataclasses
import zlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Annotated, TypeVar

import msgspec
from msgspec import Meta, Struct
from msgspec.msgpack import Decoder
from msgspec.structs import astuple, replace

from grampus.datasets.blobs import DAMAGED, Damaged, Fetch, read_blob
from grampus.datasets.compression import MAX_PACK_BYTES as MAX_PACK_BYTES
from grampus.datasets.compression import alias_of
from grampus.datasets.entries import (
    DIGEST_BYTES,
    PLACE,
    Entry,
    Totals,
    is_plain_path,
    link_problem,
    parent_of,
)
from grampus.datasets.holes import are_possible
from grampus.domain.datasets.formats import FIRST_FORMAT, NEW_FORMAT_HASH, NEWEST_FORMAT, Extension
from grampus.domain.datasets.versions import MAX_BLOBS, Content
from grampus.domain.run import INLINE_LIMIT
from grampus.errors import Outdated
from grampus.ids import content_hash
from grampus.system.file_times import UNMODIFIED_MTIME_NS

#: The number of the pack that a small version has inside its root.
INLINE_PACK = 0
#: The times that an index can hold, in ns.
MIN_TIME, MAX_TIME = -(2**63), 2**63 - 1
#: A long file has a row for each so many chunks, so that a piece can end inside it.
_ROW_CHUNKS = 256
#: The usual size of a piece, the size at which it has to end, and the limit for reading one.
_PIECE_BYTES, _FULL_PIECE_BYTES, MAX_INDEX_BLOB = 128 * 1024, 512 * 1024, 1024**2
#: The most that a row with one chunk, and a root, need besides paths and the files' bytes.
_ROW_BYTES, _ROOT_BYTES = 96, 96
#: How many fields a row has in format 1.
_FIRST_FIELDS = 8

_Hash = Annotated[bytes, Meta(min_length=DIGEST_BYTES, max_length=DIGEST_BYTES)]
_T = TypeVar("_T")


class Pack(Struct, frozen=True):
    """A blob that consists of chunks."""

    hash: str
    #: The total size of its chunks. Their offsets ignore compression too.
    size: int
    #: The size of the blob if it is compressed, or else 0.
    compressed: int = 0


class _Row(Entry, frozen=True, array_like=True, gc=False):
    #: The time of a folder or link. In `mtime_ns`, release 0.4.0 would take it for a change.
    other_mtime_ns: int = 0


class _Format(Struct, array_like=True):
    #: The oldest format whose readers get the right bytes.
    format: int


class _Root(_Format, array_like=True):
    #: The number, hash and size of each pack. A compressed one is listed by its alias.
    packs: list[
        tuple[Annotated[int, Meta(gt=0)], _Hash, Annotated[int, Meta(gt=0, le=MAX_PACK_BYTES)]]
    ]
    #: The blobs that have the rows. A short index has them in `rows` instead.
    pieces: list[_Hash]
    rows: list[_Row]
    inline_pack: bytes
    extension: Extension | None = None


_FORMAT, _ROOT, _ROWS = Decoder(_Format), Decoder(_Root), Decoder(list[_Row])


@dataclass(frozen=True)
class Index:
    """A version's index, read and checked."""

    content: Content
    #: By path, in the order of the paths, so a folder comes before what is in it.
    entries: Mapping[bytes, Entry]
    #: By number.
    packs: Mapping[int, Pack]
    inline_pack: bytes
    #: All blobs that the version needs. The root is one of them if `content.data` is None.
    blobs: frozenset[str]
    #: The dataset's folder itself.
    top: Entry
    format: int


def read_index(content: Content, fetch: Fetch) -> Index:
    """Fetches the index, but no packs. Raises Damaged, also if it breaks a rule of the format."""
    data = _fetch_root(content, fetch)
    root = _decode(content.hash, data, _ROOT)
    extension, packs = root.extension, {}
    for number, listed, size in root.packs:
        compressed = extension.compressed.get(number, 0) if extension else 0
        packs[number] = Pack(
            alias_of(listed.hex()) if compressed else listed.hex(), size, compressed
        )
    pieces = [hash.hex() for hash in root.pieces]
    own = [content.hash] if content.data is None else []
    if extension is not None and len(data) > INLINE_LIMIT:
        own.append(NEW_FORMAT_HASH)
    blobs = frozenset([*own, *pieces, *(pack.hash for pack in packs.values())])
    if max(len(blobs), len(pieces), len(packs)) > MAX_BLOBS:
        raise _invalid(content.hash, f"it needs more than {MAX_BLOBS:,} blobs")

    def rows() -> Iterator[_Row]:
        yield from root.rows
        for hash in pieces:
            yield from _decode(hash, read_blob(fetch, hash, MAX_INDEX_BLOB), _ROWS)

    sizes = {INLINE_PACK: len(root.inline_pack)} | {n: pack.size for n, pack in packs.items()}
    entries: dict[bytes, Entry] = {}
    totals, previous = Totals(), b""
    for entry in _join_rows(content.hash, map(_from_row, rows()), totals):
        problem = "is out of order" if entry.path <= previous else _problem(entry, entries, sizes)
        if problem:
            raise _invalid(content.hash, f"{entry.name[:200]!r} {problem}")
        entries[entry.path], previous = entry, entry.path
    if (totals.size, totals.files) != (content.size, content.files):
        raise _invalid(content.hash, f"it has {totals.files} files with {totals.size} bytes")
    if extension is None:
        top, format = _derive_times(entries), FIRST_FORMAT
    else:
        top, format = (
            Entry(b"", "folder", extension.top_mode, extension.top_mtime_ns),
            NEWEST_FORMAT,
        )
    if not _has_possible_status(top):
        raise _invalid(content.hash, "its folder has an impossible mode or time")
    return Index(content, entries, packs, root.inline_pack, blobs, top, format)


def _derive_times(entries: dict[bytes, Entry]) -> Entry:
    """Format 1 has only the times of files, so a folder gets that of its newest one. Returns the
    top folder."""
    newest: dict[bytes, int] = {}
    for path, entry in reversed(entries.items()):
        if entry.kind != "file":
            entries[path] = replace(entry, mtime_ns=newest.get(path, UNMODIFIED_MTIME_NS))
        parent = parent_of(path)
        newest[parent] = max(newest.get(parent, MIN_TIME), entries[path].mtime_ns)
    return Entry(b"", "folder", 0o700, newest.get(b"", UNMODIFIED_MTIME_NS))


def without_replaced(index: Index) -> Index:
    """Returns the version as users see it."""
    entries = {path: entry for path, entry in index.entries.items() if not entry.is_replaced_list}
    return dataclasses.replace(index, entries=entries)


def list_pieces(content: Content, fetch: Fetch) -> list[str]:
    """Returns the blobs that `read_index` fetches besides the root. Raises Damaged."""
    return [hash.hex() for hash in _decode(content.hash, _fetch_root(content, fetch), _ROOT).pieces]


def fits_inline(entries: Iterable[Entry]) -> bool:
    """Returns True if a root with these entries and all their bytes needs no blob."""
    needed = sum(
        _ROW_BYTES + len(e.path) + len(e.target) + len(e.same_as) + e.size for e in entries
    )
    return _ROOT_BYTES + needed <= INLINE_LIMIT


def write_index(
    entries: Iterable[Entry],
    packs: Mapping[int, Pack],
    inline_pack: bytes,
    extension: Extension | None,
) -> tuple[bytes, dict[str, bytes]]:
    """Returns the root, and the pieces by their hashes. Without `extension`, that is format 1."""
    parts = [part for entry in entries for part in _split_entry(entry)]
    rows = [_to_row(part) if extension else _to_row(part)[:_FIRST_FIELDS] for part in parts]
    listed = [
        (number, bytes.fromhex(alias_of(pack.hash) if pack.compressed else pack.hash), pack.size)
        for number, pack in sorted(packs.items())
    ]
    oldest = NEWEST_FORMAT if any(part.holes for part in parts) else FIRST_FORMAT
    end = [inline_pack] if extension is None else [inline_pack, extension]
    if len(rows) <= INLINE_LIMIT:
        root = msgspec.msgpack.encode([oldest, listed, [], rows, *end])
        if len(root) <= INLINE_LIMIT:
            return root, {}
    encoded = (msgspec.msgpack.encode(rows[cut]) for cut in _cut_pieces(parts))
    pieces = {content_hash(piece): piece for piece in encoded}
    hashes = [bytes.fromhex(hash) for hash in pieces]
    return msgspec.msgpack.encode([oldest, listed, hashes, [], *end]), pieces


def _to_row(entry: Entry) -> tuple[object, ...]:
    if entry.kind != "file":
        return (*astuple(replace(entry, mtime_ns=0)), entry.mtime_ns)
    return astuple(entry) if entry.same_as or entry.holes else astuple(entry)[:_FIRST_FIELDS]


def _from_row(row: _Row) -> Entry:
    entry = Entry(*astuple(row)[:-1])
    return entry if row.kind == "file" else replace(entry, mtime_ns=row.other_mtime_ns)


def _split_entry(entry: Entry) -> Iterator[Entry]:
    """Yields the rows of an entry. All but the first have only chunks, and their first chunk's
    number in place of a size."""
    if entry.chunks <= _ROW_CHUNKS:
        yield entry
        return
    for first in range(0, entry.chunks, _ROW_CHUNKS):
        end = first + _ROW_CHUNKS
        yield replace(
            Entry(b"", "file", size=first) if first else entry,
            digests=entry.digests[first * DIGEST_BYTES : end * DIGEST_BYTES],
            places=entry.places[first * PLACE.size : end * PLACE.size],
        )


def _cut_pieces(rows: list[Entry]) -> Iterator[slice]:
    """Whether a piece ends after a row depends on the row's name and length, and not on its
    position. So a change leaves the other pieces as they were."""
    start, size, path = 0, 0, b""
    for end, row in enumerate(rows, 1):
        path = row.path or path
        length = 32 + len(row.path) + len(row.target) + len(row.digests) + len(row.places)
        length += len(row.same_as) + 20 * len(row.holes)
        size += length
        lot = zlib.crc32(b"%s/%d" % (path, 0 if row.path else row.size))
        # The multiplication spreads the checksums of similar names.
        is_cut = (lot * 0x9E3779B1 & 0xFFFFFFFF) * _PIECE_BYTES >> 32 < length
        if is_cut or size >= _FULL_PIECE_BYTES or end == len(rows):
            yield slice(start, end)
            start, size = end, 0


def _join_rows(root: str, rows: Iterator[Entry], totals: Totals) -> Iterator[Entry]:
    """The reverse of `_split_entry`. It checks the limits before it collects a file's chunks."""
    for first in rows:
        if limit := totals.add(first):
            raise _invalid(root, f"it has more than {limit}")
        parts = [first]
        for _ in range(_ROW_CHUNKS, first.chunks, _ROW_CHUNKS):
            parts.append(next(rows, first))
            if parts[-1].path or max(len(parts[-1].digests), len(parts[-1].places)) > (
                _ROW_CHUNKS * DIGEST_BYTES
            ):
                raise _invalid(root, f"{first.name[:200]!r} has the wrong number of chunks")
        if len(parts) == 1:
            yield first
        else:
            digests, places = (p.digests for p in parts), (p.places for p in parts)
            yield replace(first, digests=b"".join(digests), places=b"".join(places))


def _problem(entry: Entry, earlier: Mapping[bytes, Entry], packs: Mapping[int, int]) -> str | None:
    if not is_plain_path(entry.path):
        return "is not a plain relative path"
    if parent := parent_of(entry.path):
        if parent not in earlier or earlier[parent].kind != "folder":
            return "is not in a folder"
    if not _has_possible_status(entry):
        return "has an impossible mode or time"
    if entry.size < 0 or (entry.size and entry.kind != "file"):
        return "has an impossible size"
    if entry.holes and not are_possible(entry):
        return "has impossible holes"
    if entry.same_as:
        first = replace(entry, path=entry.same_as, same_as=b"")
        if entry.kind != "file" or earlier.get(first.path) != first or first.is_replaced_list:
            return "is a hard link to no equal file"
    if entry.kind == "link":
        if problem := link_problem(entry.path, entry.target):
            return f"is a link whose target {problem}"
    elif entry.target:
        return "has a target, but is not a link"
    count = entry.chunks
    if (len(entry.digests), len(entry.places)) != (count * DIGEST_BYTES, count * PLACE.size):
        return "has the wrong number of chunks"
    for chunk, (pack, offset) in enumerate(entry.each_place()):
        if offset + entry.length(chunk) > packs.get(pack, 0):
            return "has a chunk that is in no pack"
    return None


def _has_possible_status(entry: Entry) -> bool:
    return 0 <= entry.mode <= 0o777 and MIN_TIME <= entry.mtime_ns <= MAX_TIME


def _fetch_root(content: Content, fetch: Fetch) -> bytes:
    data = content.data
    if data is None:
        data = read_blob(fetch, content.hash, MAX_INDEX_BLOB)
    elif content_hash(data) != content.hash:
        raise Damaged(content.hash, DAMAGED)
    if (found := _decode(content.hash, data, _FORMAT).format) not in (FIRST_FORMAT, NEWEST_FORMAT):
        raise Outdated(
            f"this version of the dataset is stored in format {found}, but this Grampus reads only"
            f" up to format {NEWEST_FORMAT}. Upgrade Grampus on this machine"
        )
    return data


def _decode(hash: str, data: bytes, decoder: Decoder[_T]) -> _T:
    try:
        return decoder.decode(data)
    except (ValueError, RecursionError, msgspec.DecodeError) as error:
        raise _invalid(hash, str(error)[:200]) from None


def _invalid(hash: str, reason: str) -> Damaged:
    return Damaged(hash, f"is not a valid index: {reason}")
