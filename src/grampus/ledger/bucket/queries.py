"""Reads the bucket setting and its objects."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from grampus.ledger.bucket.commands import DETOUR_MS, MAX_NAMES
from grampus.ledger.runs.queries.queries import RunQueries

_COLUMNS = "hash, name, size, used, verified, tail_size, tail_hash"


class Setting(Struct, frozen=True):
    url: str
    #: False after `storage unset`.
    active: bool
    generation: int
    has_objects: bool


class StoredObject(Struct, frozen=True):
    hash: str
    name: str
    size: int
    used: int
    #: 0 while only the worker that uploaded it says that it has this hash.
    verified: int = 1
    #: See `domain.values.tail`. The size is 0 if it is unknown.
    tail_size: int = 0
    tail_hash: str = ""


class StorageView(Struct, frozen=True):
    """See `api.schemas.storage.StorageAnswer`."""

    state: str = "embedded"
    url: str | None = None
    objects: int = 0
    size: int = 0
    pending: int = 0
    retired: int = 0
    problems: dict[str, str] = {}
    endpoint: str | None = None
    credentials: str | None = None
    direct_reads: bool = False
    direct_writes: bool = False
    indirect_reason: str | None = None
    worker_problems: dict[str, str] = {}
    advice: str | None = None


def read_setting(queries: RunQueries) -> Setting | None:
    """Returns None if the cluster has nothing to do with a bucket, not even objects to delete."""
    row = queries.database.one(
        "SELECT url, active, generation, EXISTS (SELECT 1 FROM bucket_object) AS filled FROM bucket"
        " WHERE active OR filled OR EXISTS (SELECT 1 FROM bucket_trash)"
    )
    return None if row is None else Setting(row[0], bool(row[1]), row[2], bool(row[3]))


def find_objects(queries: RunQueries, hashes: Sequence[str]) -> dict[str, StoredObject]:
    """Returns the objects of those blobs that have one, by hash."""
    if read_setting(queries) is None:
        return {}
    sql = f"SELECT {_COLUMNS} FROM bucket_object WHERE hash = ?"
    rows = (queries.database.one(sql, (hash,)) for hash in hashes)
    return {row[0]: StoredObject(*row) for row in rows if row is not None}


def list_objects(queries: RunQueries, after: str) -> list[StoredObject]:
    """Returns the page of objects that follows the hash `after`."""
    sql = f"SELECT {_COLUMNS} FROM bucket_object WHERE hash > ? ORDER BY hash LIMIT ?"
    return [StoredObject(*row) for row in queries.database.query(sql, (after, MAX_NAMES))]


def read_detours(queries: RunQueries, now: int) -> dict[str, str]:
    """Returns why workers can't use the bucket directly, by worker."""
    sql = "SELECT worker, text FROM bucket_detour WHERE reported >= ? ORDER BY worker"
    return {row[0]: row[1] for row in queries.database.query(sql, (now - DETOUR_MS,))}


def unknown_names(queries: RunQueries, names: Sequence[str]) -> list[str]:
    sql = (
        "SELECT 1 FROM bucket_object WHERE name = ?1"
        " UNION SELECT 1 FROM bucket_trash WHERE name = ?1"
    )
    return [name for name in names if queries.database.one(sql, (name,)) is None]


def retired_before(queries: RunQueries, before: int) -> list[str]:
    sql = "SELECT name FROM bucket_trash WHERE retired < ? LIMIT ?"
    return [name for (name,) in queries.database.query(sql, (before, MAX_NAMES))]


def reported_problem(queries: RunQueries, server: str) -> tuple[str, bool]:
    """Returns the problem of a server or "", and whether it has asked for an alert."""
    sql = "SELECT text, alerted FROM bucket_problem WHERE server = ?"
    text, alerted = queries.database.one(sql, (server,)) or ("", False)
    return text, bool(alerted)


def read_problems(queries: RunQueries) -> dict[str, bool]:
    """Returns the servers that can't use the bucket, and whether each has asked for an alert."""
    setting = read_setting(queries)
    if setting is None or not (setting.active or setting.has_objects):
        return {}
    rows = queries.database.query("SELECT server, alerted FROM bucket_problem")
    return {server: bool(alerted) for server, alerted in rows}


def read_storage(queries: RunQueries, own_prefix: str) -> StorageView:
    """`pending` counts only objects. The ledger doesn't know the sizes of other blobs."""
    db, setting = queries.database, read_setting(queries)
    if setting is None:
        return StorageView()
    # The objects of another history are forgotten, but never deleted.
    retired = db.value("SELECT count(*) FROM bucket_trash WHERE instr(name, ?) = 1", (own_prefix,))
    if not (setting.active or setting.has_objects):
        return StorageView(retired=retired)
    ((objects, size, foreign),) = db.query(
        "SELECT count(*), coalesce(sum(size), 0), coalesce(sum(instr(name, ?) != 1), 0)"
        " FROM bucket_object",
        (own_prefix,),
    )
    problems = {row[0]: row[1] for row in db.query("SELECT server, text FROM bucket_problem")}
    state, pending = ("bucket", foreign) if setting.active else ("leaving", objects)
    return StorageView(state, setting.url, objects, size, pending, retired, problems)
