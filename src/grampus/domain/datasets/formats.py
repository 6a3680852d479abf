"""What servers learn about a version from its root index alone. See `datasets/DESIGN.md`."""

from __future__ import annotations

import msgspec
from msgspec import Raw, Struct

from grampus.domain.datasets.versions import Content, GivenDataset
from grampus.ids import content_hash

#: Format 2 adds compression, hard links, large holes, and the times of folders and links.
FIRST_FORMAT, NEWEST_FORMAT = 1, 2
#: A root in format 1 is an array of five elements, so it begins with this byte.
FIRST_FORMAT_MARK = b"\x95"
#: The ledger doesn't have a large root, so such a version in format 2 has this among its blobs.
NEW_FORMAT_BLOB = b"Grampus dataset, format 2"
NEW_FORMAT_HASH = content_hash(NEW_FORMAT_BLOB)
#: The error of an attempt that was placed before its dataset got format 2.
WORKER_TOO_OLD = "its worker is too old for its datasets"


class Extension(Struct, frozen=True, array_like=True):
    """The sixth element of a root in format 2."""

    #: A hash of the files that ignores their times, and how they are stored.
    fingerprint: bytes
    top_mode: int
    top_mtime_ns: int
    #: The size of each compressed pack's blob, by the pack's number.
    compressed: dict[int, int]


def cache_key_of(content: Content) -> str:
    try:
        root = msgspec.msgpack.decode(
            content.data or b"", type=tuple[Raw, Raw, Raw, Raw, Raw, Extension]
        )
    except msgspec.DecodeError:
        return content.hash
    return root[-1].fingerprint.hex()


def cache_key_of_view(given: GivenDataset) -> str | None:
    if given.partitions is not None:
        return given.partitions.fingerprint
    if given.content is None:
        return None
    return "\n".join((cache_key_of(given.content), *given.selectors))
