"""Handlers for the commands of partitioned datasets."""

from __future__ import annotations

from grampus.domain.datasets.partition_names import position_of, select
from grampus.domain.datasets.partition_states import ABSENT
from grampus.domain.datasets.versions import Change, unpack_hashes, version_name
from grampus.ledger.datasets.commands import (
    DeletePartitions,
    OfferChange,
    OfferPartitions,
    PutPartitions,
    RestorePartitions,
    StagePartitions,
)
from grampus.ledger.datasets.handlers import (
    Added,
    acting_run,
    find_repeated,
    offer_change,
    put_version,
    refuse_missing_version,
    refuse_new_dataset,
    trial_of_sender,
)
from grampus.ledger.runs.apply.datasets import sweep_rows
from grampus.ledger.runs.apply.datasets.partition_commits import (
    Commit,
    add_partitions,
    describe_unpartitioned,
    plan_going_back,
    why_unfit,
)
from grampus.ledger.runs.apply.datasets.partition_stages import (
    attempt_stage,
    close_stage,
    read_stage,
)
from grampus.ledger.runs.apply.datasets.versions import Source
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.dataset_rows import find_key, latest_key
from grampus.ledger.runs.partition_rows import (
    MANY_PARTITIONS,
    as_json,
    read_content_ids,
    read_shape,
)
from grampus.ledger.runs.story import listed

#: How many changes the unfinished uploads to one dataset can have together.
MAX_STAGED = 200_000
_COUNT_STAGED = """
SELECT count(*) FROM partition_stage CROSS JOIN partition_staged ON stage = id
WHERE name = ? AND key IS NOT NULL
"""


def stage_partitions(tx: RunTransaction, command: StagePartitions) -> Refusal | None:
    db, name = tx.db, command.name
    if tx.actor is not None and db.value(_COUNT_STAGED, (name,)) >= MAX_STAGED:
        text = f"too many uploads to dataset {name} are unfinished. Try again in an hour"
        return Refusal("too-many", text)
    stage = sweep_rows.open_stage(db, name, command.stage, command.at)
    for change in command.changes:
        content = ABSENT
        if (new := change.partition) is not None:
            position = position_of(change.name)
            content = db.value(
                "INSERT INTO partition_content VALUES (NULL, ?, ?, ?, ?, ?, ?, ?) RETURNING id",
                (name, new.path, new.hash, new.size, new.files, new.fingerprint, position),
            )
            db.execute(
                "INSERT OR IGNORE INTO partition_blob SELECT ?, value FROM json_each(?)",
                (content, as_json([new.hash, *unpack_hashes(change.blobs)])),
            )
        sweep_rows.release_staged(db, stage, change.name)
        sql = "INSERT OR REPLACE INTO partition_staged VALUES (?, ?, ?)"
        db.execute(sql, (stage, change.name, content))
    return None


def offer_partitions(tx: RunTransaction, command: OfferPartitions) -> None:
    attempt = command.session, command.n
    stage = sweep_rows.open_stage(tx.db, command.name, attempt_stage(*attempt), command.at)
    sweep_rows.set_size(tx.db, command.depth, command.count, stage)
    if command.count > MANY_PARTITIONS:
        tx.batch.large_tables.add(command.name)
    change = Change(command.name, None, added=command.added)
    offer_change(tx, OfferChange(command.at, *attempt, change))


def put_partitions(tx: RunTransaction, command: PutPartitions) -> Added | Refusal:
    db, name, trial = tx.db, command.name, trial_of_sender(tx, command.sender)
    if answer := find_repeated(tx, command) or refuse_new_dataset(tx, name):
        return answer
    latest, changes = latest_key(db, name, trial), read_stage(db, name, command.stage).changes
    if len(changes) != command.count:
        return Refusal("conflict", f"a part of the upload to dataset {name} is missing. Try again")
    if (command.base or command.converts) and latest.version != command.base:
        return Refusal("conflict", f"dataset {name} has just changed. Try again")
    if command.converts and read_shape(db, latest):
        return Refusal("conflict", f"dataset {name} is already partitioned")
    commit = Commit(name, trial, command.depth, changes, converts=command.converts)
    answer = _put(tx, command, commit, command.added)
    if not isinstance(answer, Refusal) and answer[1]:
        close_stage(db, name, command.stage)
    return answer


def delete_partitions(tx: RunTransaction, command: DeletePartitions) -> Added | Refusal:
    db, name, trial = tx.db, command.name, trial_of_sender(tx, command.sender)
    if answer := find_repeated(tx, command):
        return answer
    if not (latest := latest_key(db, name, trial)).version:
        return Refusal("not-found", f"there is no dataset {name}")
    if (shape := read_shape(db, latest)) is None:
        return Refusal("conflict", describe_unpartitioned(name))
    names, missing = select(command.selectors, read_content_ids(db, latest, command.selectors))
    if missing:
        return _refuse_missing(name, f"dataset {name}", missing)
    return _put(tx, command, Commit(name, trial, shape.depth, dict.fromkeys(names, ABSENT)))


def restore_partitions(tx: RunTransaction, command: RestorePartitions) -> Added | Refusal:
    db, name, trial = tx.db, command.name, trial_of_sender(tx, command.sender)
    if answer := find_repeated(tx, command):
        return answer
    if (key := find_key(db, name, trial, command.version)) is None:
        return refuse_missing_version(name, command.version)
    shown = version_name(name, key.version)
    if read_shape(db, key) is None:
        text = (
            f"{shown} isn't partitioned, so you can only go back to all of it. To take one folder"
            " from it, download that with `grampus dataset get`, and put it"
        )
        return Refusal("conflict", text)
    if missing := select(command.selectors, read_content_ids(db, key, command.selectors))[1]:
        return _refuse_missing(name, shown, missing)
    return _put(tx, command, plan_going_back(db, trial, key, command.selectors))


def _refuse_missing(name: str, version: str, missing: list[str]) -> Refusal:
    text = f"{version} has no {listed(missing)}. To see what it has: grampus dataset show {name}"
    return Refusal("not-found", text)


def _put(
    tx: RunTransaction,
    command: PutPartitions | DeletePartitions | RestorePartitions,
    commit: Commit,
    added: int = 0,
) -> Added | Refusal:
    if why := why_unfit(tx.db, commit):
        return Refusal("conflict", why)
    run, workflow = acting_run(tx)
    source = Source(command.at, added=added, author=command.by, request=command.request)
    source = source._replace(run=run, workflow=workflow)
    parts = None if commit.converts else commit.changes
    return put_version(tx, command, lambda _: add_partitions(tx, commit, source), parts)
