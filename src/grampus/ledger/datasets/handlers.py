"""Handlers for the commands of datasets."""

from __future__ import annotations

from collections.abc import Callable, Collection

import msgspec

from grampus.domain.datasets.records import is_records
from grampus.domain.datasets.versions import unpack_hashes, version_name
from grampus.domain.workbench import is_interpreter
from grampus.ledger.datasets.commands import (
    DeleteDataset,
    DeletePartitions,
    ExpireVersions,
    OfferChange,
    PutDataset,
    PutPartitions,
    RecordDatasetRead,
    RestoreDataset,
    RestorePartitions,
    SweepPartitions,
)
from grampus.ledger.datasets.expiry import read_expired
from grampus.ledger.datasets.partition_sweep import sweep_partitions
from grampus.ledger.runs.apply.datasets import use_rows
from grampus.ledger.runs.apply.datasets.partition_commits import go_back
from grampus.ledger.runs.apply.datasets.publishing import drop_failed_drafts
from grampus.ledger.runs.apply.datasets.undoing import update_undone
from grampus.ledger.runs.apply.datasets.versions import (
    Source,
    add_version,
    delete_all_versions,
    delete_versions,
)
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.dataset_flow.drafts import find_atomic
from grampus.ledger.runs.dataset_flow.turns import other_holders
from grampus.ledger.runs.dataset_rows import (
    PUT_THROUGH_API,
    THROUGH_API,
    VersionKey,
    find_key,
    has_version,
    latest_key,
    read_writer,
    trial_of,
    why_read_only,
)
from grampus.ledger.runs.partition_rows import as_json, read_shape
from grampus.ledger.runs.previous_release.earlier_versions import only_warns
from grampus.ledger.succeeded_ticks.tick_links import outdate_users_of_reloads

#: `put` refuses to create more datasets than this.
MAX_DATASETS = 10_000
#: The first reads of a run through the API that are recorded, and its last puts.
MAX_READS, MAX_PUTS = 200, 200
#: How many versions one command deletes.
MAX_EXPIRED = 200
#: The number of a version, and whether it is new.
Added = tuple[int, bool]
_Put = PutDataset | RestoreDataset | PutPartitions | DeletePartitions | RestorePartitions
_HAS_WRITTEN = """
SELECT 1 FROM dataset_partition WHERE name = ? AND line = '' AND top = ?
AND part IN (SELECT value FROM json_each(?)) LIMIT 1
"""


def offer_change(tx: RunTransaction, command: OfferChange) -> None:
    """Does nothing if the task has had another attempt since, or if this one has succeeded."""
    key = command.session, command.n
    attempt = tx.db.one(
        "SELECT run, task FROM attempt WHERE session = ? AND n = ? AND state != 'SUCCEEDED'", key
    )
    if attempt is not None:
        use_rows.set_change(
            tx.db, (msgspec.msgpack.encode(command.change), *attempt, command.change.dataset, *key)
        )


def put_dataset(tx: RunTransaction, command: PutDataset) -> Added | Refusal:
    name, change, content = command.name, command.change, command.change.content
    if content is None:
        return Refusal("conflict", "a version needs content")
    if refusal := refuse_new_dataset(tx, name):
        return refusal
    if read_shape(tx.db, latest_key(tx.db, name, trial_of_sender(tx, command.sender))):
        return Refusal("conflict", f"dataset {name} is partitioned. To put it, upgrade your client")
    source = Source(command.at, added=change.added, author=command.by, request=command.request)
    run, workflow = acting_run(tx)
    source, blobs = source._replace(run=run, workflow=workflow), unpack_hashes(change.blobs)
    return find_repeated(tx, command) or put_version(
        tx, command, lambda line: add_version(tx, name, line, content, blobs, source)
    )


def refuse_new_dataset(tx: RunTransaction, name: str) -> Refusal | None:
    if not latest_key(tx.db, name, "").version:
        sql = "SELECT count(DISTINCT name) FROM dataset_version WHERE trial = ''"
        if tx.db.value(sql) >= MAX_DATASETS:
            text = f"there are {MAX_DATASETS:,} datasets, which is the limit: delete some"
            return Refusal("too-many", text)
    return None


def acting_run(tx: RunTransaction) -> tuple[str, str]:
    """Returns the run and the workflow of the task that has sent the command, or empty texts."""
    run = tx.actor.run if tx.actor is not None else ""  # Anybody can claim to be the `sender`.
    workflow = tx.db.value("SELECT workflow FROM run WHERE id = ?", (run,))
    return (run, workflow) if workflow and not is_interpreter(workflow) else ("", "")


def restore_dataset(tx: RunTransaction, command: RestoreDataset) -> Added | Refusal:
    if is_records(command.name):
        return Refusal("conflict", f"only its service adds versions to {command.name}")
    key = find_key(tx.db, command.name, trial_of_sender(tx, command.sender), command.version)
    if key is None:
        return refuse_missing_version(command.name, command.version)
    source = Source(command.at, author=command.by, request=command.request, restored=key.version)
    return find_repeated(tx, command) or put_version(
        tx, command, lambda line: go_back(tx, line, key, source)
    )


def refuse_missing_version(name: str, version: int) -> Refusal:
    text = f"there is no version {version_name(name, version)}. To list those that are kept:"
    return Refusal("not-found", f"{text} grampus dataset show {name}")


def find_repeated(tx: RunTransaction, command: _Put) -> Added | None:
    sql = "SELECT version FROM dataset_version WHERE name = ? AND trial = ? AND request = ?"
    values = command.name, trial_of_sender(tx, command.sender), command.request
    return (known, True) if command.request and (known := tx.db.value(sql, values)) else None


def put_version(
    tx: RunTransaction,
    command: _Put,
    add: Callable[[str], int | None],
    parts: Collection[str] | None = None,
) -> Added | Refusal:
    """`add` adds the version to a line, and returns its number, or None if nothing changes.
    `parts` are the partitions that it changes, unless it changes the whole dataset."""
    db, name, trial = tx.db, command.name, trial_of_sender(tx, command.sender)
    if refusal := refuse_change(tx, name, trial, command.sender, parts):
        return refusal
    base = latest_key(db, name, trial)
    if (version := add(trial)) is None:
        return base.version, False
    if not trial:
        if isinstance(command, RestoreDataset):
            outdate_users_of_reloads(tx, name, update_undone(tx, name))
        else:  # The response to the upload has the warning.
            use_rows.end_shortage(db, name)
    warn_holders(tx, name, command.sender, "a put changed", parts)
    if run := acting_run(tx)[0]:
        _record_put(tx, command.at, run, base, version)
        if trial:
            # Nothing has announced this copy, and the jobs of released clients look like trials.
            text = (
                f"its put went to a private copy of dataset {name}, because {trial} is a trial. The"
                " real data didn't change. If you sent it as a job, upgrade your client"
            )
            add_warning(tx, run, text)
    return version, True


def _record_put(tx: RunTransaction, at: int, run: str, base: VersionKey, version: int) -> None:
    key = run, PUT_THROUGH_API
    use_rows.add_put(tx.db, (*key, *base, at, version))
    use_rows.trim_puts(tx.db, *key, MAX_PUTS - 1)


def trial_of_sender(tx: RunTransaction, sender: str) -> str:
    return trial_of(tx.db, sender or (tx.actor.run if tx.actor is not None else ""))


def refuse_change(
    tx: RunTransaction, name: str, trial: str, sender: str, parts: Collection[str] | None = None
) -> Refusal | None:
    if why := why_read_only(tx.db, sender or acting_run(tx)[0], name):
        return Refusal("conflict", why)
    if (writer := read_writer(tx.db, name, trial, parts)) is None:
        return _refuse_during_turn(tx, name, sender or acting_run(tx)[0], parts)
    if writer.run == sender:
        text = f"a task of this run is writing dataset {name}. Change the files in its folder"
        return Refusal("conflict", f"{text} instead: its success stores them")
    text = f"run {writer.run} is writing dataset {name}. Try again when its task has ended, or"
    return Refusal("conflict", f"{text} cancel it: grampus run cancel {writer.run}")


def _refuse_during_turn(
    tx: RunTransaction, name: str, sender: str, parts: Collection[str] | None
) -> Refusal | None:
    if find_atomic(tx.db, sender):
        text = f"an atomic run can't change dataset {name} through the client, because that would"
        return Refusal("conflict", f"{text} stay if the run fails. Give the task `writes` instead")
    holders = [run for run in other_holders(tx.db, sender, name) if find_atomic(tx.db, run)]
    holders += [x for x in _find_disturbed(tx, name, sender, parts) if not only_warns(tx.db, x)]
    if holders:
        text = f"run {holders[0]} hasn't finished writing dataset {name}. Try again when it has, or"
        return Refusal("conflict", f"{text} cancel it: grampus run cancel {holders[0]}")
    return None


def _find_disturbed(
    tx: RunTransaction, name: str, sender: str, parts: Collection[str] | None
) -> list[str]:
    """Returns the runs whose later writers would build on a change of these partitions."""
    return [
        run
        for run in other_holders(tx.db, sender, name)
        if parts is None or tx.db.one(_HAS_WRITTEN, (name, run, as_json([*parts])))
    ]


def warn_holders(
    tx: RunTransaction, name: str, sender: str, what: str, parts: Collection[str] | None = None
) -> None:
    """Only the runs of versions from before the upgrade allow changes between their writers."""
    for run in _find_disturbed(tx, name, sender or acting_run(tx)[0], parts):
        text = f"{what} dataset {name} during its turn, and its later writers build on that"
        add_warning(tx, run, f"{text}. To prevent this, make the workflow atomic")


def delete_dataset(tx: RunTransaction, command: DeleteDataset) -> int | Refusal:
    db, name = tx.db, command.name
    if trial_of_sender(tx, command.sender):
        text = f"a trial never changes the real data, so it can't delete dataset {name}"
        return Refusal("conflict", text)
    if refusal := refuse_change(tx, name, "", command.sender):
        return refusal
    if not latest_key(db, name, "").version:
        return Refusal("not-found", f"there is no dataset {name}")
    user = db.value(
        "SELECT u.run FROM dataset_use u JOIN run r ON r.id = u.run"
        " JOIN dataset_version v USING (name, trial) WHERE u.name = ? AND u.trial = ''"
        " AND v.version = u.version AND r.ended IS NULL AND (u.run != ? OR u.idx != ?)"
        " AND u.idx != ? ORDER BY u.run LIMIT 1",
        (name, command.sender, THROUGH_API, PUT_THROUGH_API),
    )
    if user is not None:
        text = f"run {user} uses dataset {name}. Try again when it has ended, or cancel it:"
        return Refusal("conflict", f"{text} grampus run cancel {user}")
    deleted = delete_all_versions(tx, command.at, name, "")
    drop_failed_drafts(tx, command.at, name)
    update_undone(tx, name)
    warn_holders(tx, name, command.sender, "somebody deleted")
    sweep_partitions(tx, SweepPartitions(command.at))
    return deleted


def record_read(tx: RunTransaction, command: RecordDatasetRead) -> None:
    key = VersionKey(command.name, command.trial, command.version)
    if has_version(tx.db, key):
        use_rows.add_read(tx.db, (command.run, THROUGH_API, *key, command.at, MAX_READS))


def expire_versions(tx: RunTransaction, command: ExpireVersions) -> None:
    expired = read_expired(tx.db, tx.find_graph, command.name, command.trial, command.at)
    delete_versions(tx, command.at, command.name, command.trial, expired[:MAX_EXPIRED])
    sweep_partitions(tx, SweepPartitions(command.at))
