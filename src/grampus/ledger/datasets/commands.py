"""Commands that change datasets.

`sender` is the run whose task has sent the request, or "". If that run belongs to a trial, the
command applies to the trial's private versions.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct, msgpack

from grampus.domain.datasets.partitions import PartitionChange
from grampus.domain.datasets.versions import Change, Content
from grampus.ledger.commands import Command

MAX_PIECE_CHANGES, MAX_PIECE_BYTES = 500, 128 * 1024


class OfferChange(Command, frozen=True, tag="offer-change"):
    """Records what an attempt has made of a dataset. It precedes the report of its success, which
    alone adds the version."""

    at: int
    session: int
    n: int
    change: Change


class PutDataset(Command, frozen=True, tag="put-dataset"):
    """Adds a version, unless the latest one has this content. Refused while a task writes the
    dataset. Answer: the number of the version, and whether it is new."""

    at: int
    name: str
    change: Change
    by: str
    #: A repetition of this request gets the same answer.
    request: str
    sender: str = ""


class RestoreDataset(Command, frozen=True, tag="restore-dataset"):
    """Like `PutDataset`, with the content of an earlier version."""

    at: int
    name: str
    version: int
    by: str
    request: str
    sender: str = ""


class DeleteDataset(Command, frozen=True, tag="delete-dataset"):
    """Deletes all versions. Refused while a run uses the dataset, and for a trial. Answer: the
    number of deleted versions."""

    at: int
    name: str
    sender: str = ""


class RecordDatasetRead(Command, frozen=True, tag="record-dataset-read"):
    """Notes that a task of `run` has read a version through the API. The version then stays for as
    long as the run is unfinished. `trial` is that of the version."""

    at: int
    run: str
    name: str
    trial: str
    version: int


class ExpireVersions(Command, frozen=True, tag="expire-versions"):
    """Deletes some expired versions of a dataset. The leader repeats it."""

    at: int
    name: str
    trial: str


class StoreRecords(Command, frozen=True, tag="store-records"):
    """Adds a version of a service's records. Answer: False if `base` is no longer the latest."""

    at: int
    name: str
    base: int
    content: Content
    #: The blobs that only it needs, and those that only `base` needs, as in `Change.blobs`.
    new_blobs: bytes
    old_blobs: bytes
    added: int
    #: True if records of `base` have expired or made room. Then nothing keeps earlier versions.
    has_deleted: bool


class ExpireTurns(Command, frozen=True, tag="expire-turns"):
    """Ends the turns that have held up other runs for too long."""

    at: int


class ExpireEarly(Command, frozen=True, tag="expire-early"):
    """Deletes the versions of a dataset that are only kept for going back, and the drafts of its
    failed runs, because a server's disk is almost full."""

    at: int
    name: str


class Reversal(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Takes a dataset from the version `latest` back `to` an earlier one, or to 0 for no files."""

    name: str
    latest: int
    to: int


class UndoWrites(Command, frozen=True, tag="undo-writes"):
    """Takes back all datasets that `run` has written, or none."""

    at: int
    run: str
    reversals: tuple[Reversal, ...]
    #: What a dataset gets that didn't exist before.
    empty: Content
    by: str
    sender: str = ""


class StagePartitions(Command, frozen=True, tag="stage-partitions"):
    """Adds a piece from `in_pieces` to the changes of a commit, which has to follow within an
    hour."""

    at: int
    name: str
    #: Tells this commit from others. Only an attempt's may begin with "attempt".
    stage: str
    changes: tuple[PartitionChange, ...]


class OfferPartitions(Command, frozen=True, tag="offer-partitions"):
    """Like `OfferChange`, for the `count` changes that have been staged for an attempt."""

    at: int
    session: int
    n: int
    name: str
    count: int
    depth: int
    added: int


class PutPartitions(Command, frozen=True, tag="put-partitions"):
    """Like `PutDataset`, for the `count` changes of a stage. Other partitions stay as they are."""

    at: int
    name: str
    stage: str
    count: int
    depth: int
    added: int
    by: str
    request: str
    sender: str = ""
    #: The version that has to be the latest, or 0 for any.
    base: int = 0
    #: `base` isn't partitioned, and the changes are all of its files.
    converts: bool = False


class DeletePartitions(Command, frozen=True, tag="delete-partitions"):
    """Adds a version without the partitions that normal selectors match, like `PutDataset`."""

    at: int
    name: str
    selectors: tuple[str, ...]
    by: str
    request: str
    sender: str = ""


class RestorePartitions(Command, frozen=True, tag="restore-partitions"):
    """Like `RestoreDataset`, for the partitions that normal selectors match."""

    at: int
    name: str
    version: int
    selectors: tuple[str, ...]
    by: str
    request: str
    sender: str = ""


class SweepPartitions(Command, frozen=True, tag="sweep-partitions"):
    """Releases some of the partitions that no version needs. The leader repeats it."""

    at: int


def in_pieces(changes: Iterable[PartitionChange]) -> Iterator[tuple[PartitionChange, ...]]:
    """Yields as many changes at a time as one `StagePartitions` may have."""
    piece, size = list[PartitionChange](), 0
    for change in changes:
        length = len(msgpack.encode(change))
        if piece and (size + length > MAX_PIECE_BYTES or len(piece) == MAX_PIECE_CHANGES):
            yield tuple(piece)
            piece, size = [], 0
        piece.append(change)
        size += length
    if piece:
        yield tuple(piece)
