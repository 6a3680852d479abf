"""The partitions of a version, as workers, clients and the ledger exchange them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

import msgspec
from msgspec import Meta, Struct

from grampus.domain.datasets.partition_names import MAX_NAME_BYTES, MAX_PARTITIONS, name_of
from grampus.domain.datasets.versions import MAX_BLOBS, MAX_INLINE_LIST, Content, PartitionList
from grampus.domain.scalars.integers import Count
from grampus.ids import content_hash

#: How many blobs the changed partitions of one commit can need together.
MAX_CHANGED_BLOBS = 60_000
#: How many partitions a client can stage with one request.
MAX_STAGED_AT_ONCE = 100
#: How many small parts it can send with one, and their bytes together.
MAX_SMALL_PARTS, MAX_SMALL_BYTES = 100, 512 * 1024
#: How many parts it can read with one, and the most bytes of each.
MAX_READ_AT_ONCE, SMALL_PART_BYTES = 50, 64 * 1024
#: How many bytes of a fingerprint stay the same if only the random parts of names differ.
DATA_BYTES = 16


class Partition(Struct, frozen=True, array_like=True):
    """The files of one folder, which are stored like a version of their own."""

    #: Relative to the dataset, as its writer has spelled it.
    path: Annotated[str, Meta(max_length=3 * MAX_NAME_BYTES)]
    #: The blob of its root index.
    hash: Annotated[str, Meta(max_length=64)]
    size: Count
    files: Count
    #: A hash of the files that ignores their times. Its first DATA_BYTES decide whether the data
    #: has changed. A cache needs all of it, because a result may contain the names of files.
    fingerprint: Annotated[bytes, Meta(max_length=32)]

    @property
    def name(self) -> str:
        return name_of(self.path)

    @property
    def content(self) -> Content:
        return Content(self.hash, None, self.size, self.files)


class PartitionChange(Struct, frozen=True, array_like=True):
    name: Annotated[str, Meta(max_length=MAX_NAME_BYTES)]
    #: None deletes the partition.
    partition: Partition | None
    #: All blobs that it needs, including its root, as in `Change.blobs`. They are stored already.
    blobs: Annotated[bytes, Meta(max_length=32 * MAX_BLOBS)] = b""


#: One commit can delete all partitions and the loose files, and add as many.
_Changes = Annotated[list[PartitionChange], Meta(max_length=2 * MAX_PARTITIONS + 1)]


def encode_list(
    rows: Sequence[Partition] | Sequence[PartitionChange], new_blobs: dict[str, bytes]
) -> PartitionList:
    """Adds a long list to `new_blobs`, which the caller has to store."""
    data = msgspec.msgpack.encode(rows)
    files = [(row.path, row.fingerprint) for row in rows if isinstance(row, Partition)]
    hash, fingerprint = content_hash(data), content_hash(msgspec.msgpack.encode(files))
    if len(data) <= MAX_INLINE_LIST:
        return PartitionList(hash, data, len(data), fingerprint)
    new_blobs[hash] = data
    return PartitionList(hash, None, len(data), fingerprint)


def is_empty(listed: PartitionList) -> bool:
    return listed.data == msgspec.msgpack.encode([])


def decode_partitions(data: bytes) -> list[Partition]:
    return msgspec.msgpack.decode(data, type=list[Partition])


def decode_changes(data: bytes) -> list[PartitionChange]:
    changes: list[PartitionChange] = msgspec.msgpack.decode(data, type=_Changes)
    return changes
