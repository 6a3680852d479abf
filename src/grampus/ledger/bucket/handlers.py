"""Decides which objects hold blobs, and which may be deleted. It never touches the bucket."""

from __future__ import annotations

from grampus.ledger.bucket.commands import (
    DETOUR_MS,
    UNUSED_MS,
    ForgetObjects,
    RecordObject,
    RecordUpload,
    ReleaseObject,
    ReportBucket,
    ReportDetour,
    RetireObjects,
    SetBucket,
    UnsetBucket,
)
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.queries.blobs import read_referenced_blobs
from grampus.storage.sqlite import Database

_CHANGED = Refusal("conflict", "the cluster's storage setting has just changed")


def set_bucket(tx: RunTransaction, command: SetBucket) -> Refusal | None:
    db = tx.db
    url, generation = db.one("SELECT url, generation FROM bucket") or ("", 0)
    if url != command.url:
        if db.one("SELECT 1 FROM bucket_object LIMIT 1"):
            return Refusal(
                "conflict",
                f"{url} still holds data of this cluster: run `grampus cluster storage unset`, and"
                " wait until `grampus cluster storage show` no longer lists the bucket",
            )
        db.execute("DELETE FROM bucket_trash")
    db.execute("INSERT OR REPLACE INTO bucket VALUES (1, ?, 1, ?)", (command.url, generation + 1))
    db.execute("DELETE FROM bucket_problem")
    return None


def unset_bucket(tx: RunTransaction, command: UnsetBucket) -> None:
    tx.db.execute("UPDATE bucket SET active = 0, generation = generation + 1")
    tx.db.execute("DELETE FROM bucket_problem")
    if command.abandon:
        tx.db.execute("DELETE FROM bucket_object")
        tx.db.execute("DELETE FROM bucket_trash")


def record_object(tx: RunTransaction, command: RecordObject | RecordUpload) -> Refusal | None:
    db = tx.db
    if db.value("SELECT generation FROM bucket WHERE active") != command.generation:
        return _CHANGED
    if db.one("SELECT 1 FROM bucket_trash WHERE name = ?", (command.name,)):
        return Refusal("conflict", "its object in the bucket has just been retired")
    earlier = db.value("SELECT name FROM bucket_object WHERE hash = ?", (command.hash,))
    if earlier not in (None, command.name):
        _retire(db, earlier, command.at)
    row = command.hash, command.name, command.size, command.at
    if earlier == command.name:
        sql = "UPDATE bucket_object SET used = ?, verified = verified OR ? WHERE hash = ?"
        db.execute(sql, (command.at, int(isinstance(command, RecordObject)), command.hash))
    else:
        more = 1, 0, ""
        if isinstance(command, RecordUpload):
            more = 0, command.tail_size, command.tail_hash
        db.execute("INSERT OR REPLACE INTO bucket_object VALUES (?, ?, ?, ?, ?, ?, ?)", row + more)
    return None


def record_upload(tx: RunTransaction, command: RecordUpload) -> Refusal | None:
    earlier = tx.db.value("SELECT name FROM bucket_object WHERE hash = ?", (command.hash,))
    if earlier not in (None, command.name):
        return Refusal("conflict", "the bucket has just got another object with this content")
    return record_object(tx, command)


def retire_objects(tx: RunTransaction, command: RetireObjects) -> Refusal | None:
    db = tx.db
    if db.value("SELECT generation FROM bucket") != command.generation:
        return _CHANGED
    for name in command.names:
        if row := db.one("SELECT hash, used FROM bucket_object WHERE name = ?", (name,)):
            hash, used = row
            if used > command.at - UNUSED_MS or read_referenced_blobs(db, [hash]):
                continue
        _retire(db, name, command.at)
    return None


def release_object(tx: RunTransaction, command: ReleaseObject) -> Refusal | None:
    if tx.db.value("SELECT generation FROM bucket") != command.generation:
        return _CHANGED
    _retire(tx.db, command.name, command.at)
    return None


def _retire(db: Database, name: str, at: int) -> None:
    db.execute("DELETE FROM bucket_object WHERE name = ?", (name,))
    db.execute("INSERT OR IGNORE INTO bucket_trash VALUES (?, ?)", (name, at))


def forget_objects(tx: RunTransaction, command: ForgetObjects) -> None:
    for name in command.names:
        tx.db.execute("DELETE FROM bucket_trash WHERE name = ?", (name,))


def report_bucket(tx: RunTransaction, command: ReportBucket) -> None:
    db = tx.db
    if not command.problem:
        # A server that has died can't withdraw its report. The others repeat theirs.
        db.execute("DELETE FROM bucket_problem")
        return
    row = command.server, command.problem, int(command.alert)
    db.execute("INSERT OR REPLACE INTO bucket_problem VALUES (?, ?, ?)", row)


def report_detour(tx: RunTransaction, command: ReportDetour) -> None:
    tx.db.execute(
        "DELETE FROM bucket_detour WHERE worker = ? OR reported < ?",
        (command.worker, command.at - DETOUR_MS),
    )
    if command.problem:
        row = command.worker, command.problem, command.at
        tx.db.execute("INSERT INTO bucket_detour VALUES (?, ?, ?)", row)
