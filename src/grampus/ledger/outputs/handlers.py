"""Handlers that keep and release the blobs of results.

An expired result is replaced by a small pickle that says so, and expired files by `EXPIRED_FILES`.
Whatever copies an output copies that too, so no reader takes it for an empty one.
"""

from __future__ import annotations

import msgspec

from grampus.domain.flow.elements import element_index
from grampus.domain.run import EXPIRED_FILES, RunState, describe_expired
from grampus.domain.scalars.duration import format_duration
from grampus.domain.training.outcome import KeptFiles
from grampus.domain.values.layout import refusing_pickle
from grampus.domain.values.trailer import Description, encode_trailer
from grampus.ledger.alerts.raising import find_channels, write_alert
from grampus.ledger.apply_versions import RELEASING_VERSION
from grampus.ledger.cache import entries
from grampus.ledger.notes.history import trim_released
from grampus.ledger.outputs.commands import (
    MAX_HASHES,
    KeepListed,
    ReleaseListed,
    ReleaseOutputs,
    ReportFullDisk,
)
from grampus.ledger.outputs.queries import UNUSED_LISTS
from grampus.ledger.runs.apply.rows import result_rows
from grampus.ledger.runs.apply.rows.blob_rows import add_refs, date_released, drop_ref, release
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.transaction import RunTransaction

_OF_TASK = "run = ? AND (task = ? OR task >= ? AND task < ?)"


def keep_listed(tx: RunTransaction, command: KeepListed) -> None:
    key = command.owner, command.run, command.index
    tx.db.execute("INSERT OR IGNORE INTO result_list VALUES (?, ?, ?)", key)
    rows = [(hash, command.owner) for hash in command.hashes]
    add_refs(tx.db, rows)


def release_listed(tx: RunTransaction, command: ReleaseListed) -> None:
    db, owner = tx.db, command.owner
    if db.one(f"{UNUSED_LISTS} AND l.hash = ? LIMIT 1", (owner,)) is None:
        return
    sql = "SELECT hash FROM blob_ref WHERE owner = ? ORDER BY hash LIMIT ?"
    rows = list(db.query(sql, (owner, MAX_HASHES)))
    for (hash,) in rows:
        drop_ref(db, owner, hash)
        release(tx, command.at, hash)
    if len(rows) < MAX_HASHES:
        db.execute("DELETE FROM result_list WHERE hash = ?", (owner,))
    trim_released(tx, command.at)


def release_outputs(tx: RunTransaction, command: ReleaseOutputs) -> None:
    if tx.version >= RELEASING_VERSION:
        date_released(tx.db, command.at, MAX_HASHES)
        trim_released(tx, command.at)
    sql = "SELECT run, task FROM output_expiry WHERE due <= ? ORDER BY due, run, task LIMIT 1"
    if (due := tx.db.one(sql, (command.at,))) is None:
        return
    run, index = due
    row, hashes = read_run(tx, run), []
    # A run that is being repeated gets new rows when it succeeds again.
    if row is not None and row.state == RunState.SUCCEEDED:
        task = tx.graph(row.workflow, row.version).tasks[index]
        when = f"{format_duration(task.keep or 0)} after its run succeeded"
        text = describe_expired(run, task.name, when)
        key = run, index, element_index(index, 0), element_index(index + 1, 0), MAX_HASHES
        entries.delete_entries_of_task(tx.db, run, task.name)
        hashes = _expire_results(tx, key, text) or _expire_files(tx, key, text)
    for hash in hashes:
        release(tx, command.at, hash)
    if not hashes:
        result_rows.delete_expiry(tx.db, run, index)
    trim_released(tx, command.at)


def _expire_results(
    tx: RunTransaction, key: tuple[str, int, int, int, int], text: str
) -> list[str]:
    sql = f"SELECT task, blob FROM output WHERE {_OF_TASK} AND blob NOT NULL ORDER BY task LIMIT ?"
    rows = list(tx.db.query(sql, key))
    data = refusing_pickle(text) + encode_trailer(Description(expired=text))
    result_rows.replace_outputs(tx.db, [(data, len(data), key[0], task) for task, _ in rows])
    return [hash for _, hash in rows]


def _expire_files(tx: RunTransaction, key: tuple[str, int, int, int, int], text: str) -> list[str]:
    sql = (
        f"SELECT task, attempt, hash FROM outcome WHERE hash != ? AND {_OF_TASK}"
        " ORDER BY task, attempt LIMIT ?"
    )
    rows = list(tx.db.query(sql, (EXPIRED_FILES, *key)))
    files = msgspec.msgpack.encode(KeptFiles(None, 0, 0, text))
    result_rows.replace_files(
        tx.db, [(files, EXPIRED_FILES, key[0], task, attempt) for task, attempt, _ in rows]
    )
    return [hash for _, _, hash in rows]


def report_full_disk(tx: RunTransaction, command: ReportFullDisk) -> None:
    text = (
        f"server {command.server} has no room for results and files. Free some disk space, delete"
        " old runs, or move data to a bucket"
    )
    for channel in find_channels(tx, command.at, "worker", ""):
        write_alert(tx, command.at, channel, "worker", text=text)
