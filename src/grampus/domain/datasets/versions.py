"""The versions of a dataset, as workers, clients and the ledger exchange them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated

from msgspec import Meta, Struct

from grampus.domain.run import INLINE_LIMIT
from grampus.domain.scalars.integers import Count
from grampus.ids import content_hash

#: The limits of one version.
MAX_BYTES, MAX_FILES = 64 * 1024**3, 100_000
#: How many datasets one task can read and write together.
MAX_TASK_DATASETS = 8
#: How many blobs a version can need. The versions of one attempt share this limit, because they
#: have to fit into one report.
MAX_BLOBS = 3_500
#: How many bytes of a blob a client can get with one request.
MAX_RANGE_BYTES = 8 * 1024**2
#: A longer list of partitions travels as a blob.
MAX_INLINE_LIST = 4 * 1024
_HASH_BYTES = 32


class Content(Struct, frozen=True, array_like=True):
    """The files of a version."""

    #: The hash of its root index. A copy is known by this, never by a version's number.
    hash: Annotated[str, Meta(max_length=64)]
    #: The root index, or None if it is the blob `hash`.
    data: Annotated[bytes, Meta(max_length=INLINE_LIMIT)] | None
    #: The total size of the files in bytes, and their number.
    size: Count
    files: Count
    #: The absolute path at which a task saw the folder; "" if no task wrote it.
    path: Annotated[str, Meta(max_length=1_000)] = ""


class Change(Struct, frozen=True, array_like=True):
    """What a writer has made of a dataset."""

    dataset: Annotated[str, Meta(max_length=64)]
    #: None if nothing has changed.
    content: Content | None
    #: All blobs that `content` needs, old and new, as 32 bytes each. They are stored already.
    blobs: Annotated[bytes, Meta(max_length=_HASH_BYTES * MAX_BLOBS)] = b""
    #: How many bytes were new.
    added: Count = 0


class PartitionList(Struct, frozen=True, array_like=True):
    """Encoded rows of `partitions.py`."""

    hash: Annotated[str, Meta(max_length=64)]
    #: The rows, or None if they are the blob `hash`.
    data: Annotated[bytes, Meta(max_length=MAX_INLINE_LIST)] | None
    #: Their length in bytes.
    size: Count
    #: For partitions: a hash of their paths and files that ignores the times.
    fingerprint: Annotated[str, Meta(max_length=64)] = ""


class PartitionedChange(Struct, frozen=True, array_like=True):
    """What a writer has made of a partitioned dataset. It takes the place of a `Change`."""

    dataset: Annotated[str, Meta(max_length=64)]
    #: How many levels the partitions' names have; 0 if a new dataset has got none.
    depth: Count
    #: A `PartitionChange` for each partition that is new, changed or deleted.
    changes: PartitionList
    #: How many bytes were new.
    added: Count = 0


class GivenDataset(Struct, frozen=True, array_like=True):
    """The version that an attempt gets. The task's `reads` or `writes` says where."""

    dataset: str
    #: 0 if a writer creates the dataset.
    version: int
    #: None for version 0, and with `partitions`.
    content: Content | None
    #: The trial whose private versions the attempt uses, or "" for the real ones.
    trial: str = ""
    #: The task's `partitions`, rendered and normal. Empty for the dataset's bare name.
    selectors: tuple[str, ...] = ()
    #: Each selected `Partition` that exists, by name. None unless the dataset is partitioned, or
    #: this writer is going to create it that way.
    partitions: PartitionList | None = None
    #: How many levels their names have; 0 until the dataset's first partition is written.
    depth: int = 0
    #: True if this is for the `reads` of a task that gets the dataset for its `writes` too.
    is_also_written: bool = False
    #: True if a writer's selectors may be folders above partitions.
    names_folders: bool = False

    @property
    def key(self) -> str:
        """Tells it from the others that the attempt gets."""
        return use_key(self.dataset, self.is_also_written)

    @property
    def view(self) -> str:
        """A hash that is equal for attempts that see the same files; "" for a new dataset."""
        source = self.partitions or self.content
        hash = "" if source is None else source.hash
        return content_hash(ascii((hash, self.selectors)).encode()) if self.selectors else hash


def use_key(dataset: str, is_also_written: bool) -> str:
    """A task's entries go by their datasets' names, except for a read of one that it writes."""
    return f"{dataset}@read" if is_also_written else dataset


def pack_hashes(hashes: Iterable[str]) -> bytes:
    """Returns the form of `Change.blobs`."""
    return b"".join(bytes.fromhex(hash) for hash in sorted(set(hashes)))


def unpack_hashes(packed: bytes) -> list[str]:
    return [packed[at : at + _HASH_BYTES].hex() for at in range(0, len(packed), _HASH_BYTES)]


def version_name(dataset: str, version: int) -> str:
    return f"{dataset}@{version}"
