"""What a server and its upkeep process say to each other, as lines of JSON.

The server sends one job. The process sends notices, and waits for an empty line after each.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from grampus.server.backups.shelf import Shelf


class BucketTarget(Struct, frozen=True):
    url: str
    #: The path of bucket.toml.
    credentials: str
    #: The folder in the bucket, and the end of the names of this server's backups there.
    prefix: str
    owner: str


class TakeBackup(Struct, frozen=True, tag=True):
    shelf: Shelf
    ledger: str
    now: int
    bucket: BucketTarget | None = None
    #: The Raft IDs of the cluster's servers; empty for a single node.
    members: tuple[int, ...] = ()


class TrimBackups(Struct, frozen=True, tag=True):
    shelf: Shelf


class Position(Struct, frozen=True):
    """The scrub has read all files before this one, and this one up to `offset`."""

    kind: str = ""
    path: str = ""
    offset: int = 0


class Scrub(Struct, frozen=True, tag=True):
    shelf: Shelf
    ledger: str
    #: The folders of the log, and of the copies of task logs.
    log: str
    log_copies: str
    start: Position


class Wanted(Struct, frozen=True, tag=True):
    """The store lacks intact copies of these blobs. The server fetches them if it can."""

    hashes: list[str]


class Usage(Struct, frozen=True, tag=True):
    """What the backups on the data folder's disk take."""

    #: The bytes that deleting all but the newest would free.
    reclaimable: int
    #: True if a new backup should replace the newest, because that holds on to deleted blobs.
    is_bloated: bool
    #: The bytes of the newest one's ledger, and of the deleted blobs that it holds on to.
    newest_ledger: int = 0
    newest_blobs: int = 0


class Progress(Struct, frozen=True, tag=True):
    position: Position
    read_bytes: int
    total_bytes: int


class Found(Struct, frozen=True, tag=True):
    """A file is damaged."""

    kind: str
    path: str
    reason: str


class Failed(Struct, frozen=True, tag=True):
    reason: str


LEDGER, LOG, LOG_COPY, BLOB = "ledger", "log", "log copy", "blob"
BACKUP, BACKUP_BLOB = "backup", "blob in a backup"
#: The kinds of files, in the order in which the scrub reads them.
KINDS = (LEDGER, LOG, LOG_COPY, BLOB, BACKUP, BACKUP_BLOB)

Job = TakeBackup | TrimBackups | Scrub
Notice = Wanted | Usage | Progress | Found | Failed
Tell = Callable[[Notice], None]
