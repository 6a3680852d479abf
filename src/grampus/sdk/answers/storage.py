"""Responses about the cluster's bucket."""

from __future__ import annotations

from msgspec import Struct


class StorageInfo(Struct, frozen=True):
    """Where the cluster keeps large results, files and models."""

    #: `embedded`, `bucket`, or `leaving` while data moves back to the servers.
    state: str
    url: str | None
    #: Number of objects in use.
    objects: int
    #: Their total size in bytes.
    size: int
    #: Number of blobs that still have to move.
    pending: int
    #: Number of unused objects that are waiting to be deleted.
    retired: int
    #: Why servers can't use the bucket, by server.
    problems: dict[str, str]
    #: Where the responding server sends its requests. None for a shared folder.
    endpoint: str | None = None
    #: The kind of credential that this server uses.
    credentials: str | None = None
    #: Whether workers read from the bucket themselves.
    direct_reads: bool = False
    #: Whether workers write to the bucket themselves.
    direct_writes: bool = False
    #: Why they don't do both.
    indirect_reason: str | None = None
    #: Why workers use the servers instead of the bucket, by worker.
    worker_problems: dict[str, str] = {}
    #: What to change in the bucket's settings.
    advice: str | None = None


class BucketSnapshot(Struct, frozen=True):
    """A snapshot in the bucket."""

    #: What to pass to `grampus cluster restore`.
    url: str
    #: In bytes.
    size: int
    #: Number of blobs that neither a server nor the bucket has.
    missing: int
