"""Handlers that pin and refresh packages, and delete the pins that no run can get any more."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise

import msgspec

from grampus.domain.definition.pins import digest_of
from grampus.ledger.packages.commands import RecordPins, RefreshPackages
from grampus.ledger.packages.queries import ListKey, read_generation, read_pins
from grampus.ledger.runs.apply.rows import pin_rows
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.runs import keep_package_lists, old_runs
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import DeleteRun, Refusal, Retain
from grampus.ledger.services.apply import restart_service
from grampus.ledger.services.commands import RestartService


def record_pins(tx: RunTransaction, command: RecordPins) -> bool | Refusal:
    """Returns True if these pins are the first."""
    run = read_run(tx, command.run)
    if run is None:
        return Refusal("not-found", f"there is no run {command.run}")
    graph = tx.graph(run.workflow, run.version)
    if command.index not in graph.package_lists:
        return Refusal("not-found", f"this task of run {run.id} has no packages")
    group = graph.task(command.index).group
    sql = "SELECT 1 FROM session WHERE name = ? AND grp = ? AND ended IS NULL"
    if tx.db.one(sql, (command.worker, group)) is None:
        return Refusal("conflict", f"only a worker of the group {group} can pin these packages")
    key = ListKey(
        run.workflow,
        read_generation(tx.db, run.workflow, run.id),
        graph.package_lists[command.index],
        group,
    )
    if read_pins(tx.db, key, command.requirements, command.platform) is not None:
        return False
    digest = digest_of(command.pins)
    row: list[str | int] = [
        key.workflow, key.generation, key.list, command.requirements, command.platform, digest,
        command.model, command.worker, command.at,
    ]  # fmt: skip
    if key.group is not None:
        row.append(key.group)
    pin_rows.add_resolution(tx.db, row)
    pins = msgspec.msgpack.encode(command.pins)
    tx.db.execute("INSERT OR IGNORE INTO package_set VALUES (?, ?)", (digest, pins))
    keep_package_lists(tx, run.workflow, run.version)  # The run may be older than version 10.
    return True


def refresh_packages(tx: RunTransaction, command: RefreshPackages) -> bool | Refusal:
    name = command.workflow
    if tx.db.one("SELECT 1 FROM workflow_version WHERE name = ? LIMIT 1", (name,)) is None:
        return Refusal("not-found", f"there is no workflow, service or job {name}")
    pin_rows.begin_generation(tx.db, name)
    _delete_unused(tx, name)
    if tx.db.one("SELECT 1 FROM service WHERE name = ? AND NOT stopped", (name,)) is None:
        return False
    # Otherwise the next replica would differ from the others, at a time when nobody is watching.
    restart_service(tx, RestartService(command.at, name, command.by))
    return True


@contextmanager
def delete_pins_with_runs(tx: RunTransaction, command: DeleteRun | Retain) -> Iterator[None]:
    """Deletes the pins that only the runs needed which the block deletes."""
    workflows = set[str]()
    if tx.db.value("SELECT min(digest) FROM package_set") is not None:
        runs = [command.run] if isinstance(command, DeleteRun) else old_runs(tx, command)
        workflows = {row.workflow for run in runs if (row := read_run(tx, run))}
    yield
    for workflow in sorted(workflows):
        _delete_unused(tx, workflow)


def _delete_unused(tx: RunTransaction, name: str) -> None:
    """Deletes the resolutions of lists without a version, and of past generations without a run."""
    db = tx.db
    if published := db.value(
        "SELECT version FROM workflow WHERE name = ? AND NOT deleted", (name,)
    ):
        keep_package_lists(tx, name, published)  # It may not have had a run yet.
    _delete(tx, "list NOT IN (SELECT list FROM package_list WHERE workflow = ?1)", name)
    sql = "SELECT generation FROM package_refresh WHERE workflow = ? ORDER BY generation"
    generations = [0, *(generation for (generation,) in db.query(sql, (name,)))]
    for generation, following in pairwise(generations):
        sql = "SELECT 1 FROM run WHERE workflow = ? AND seq >= ? AND seq < ? LIMIT 1"
        if db.one(sql, (name, generation, following)) is None:
            _delete(tx, "generation = ?2", name, generation)
            pin_rows.delete_generation(db, name, generation)


def _delete(tx: RunTransaction, condition: str, workflow: str, *values: int) -> None:
    for digest in sorted(pin_rows.delete_resolutions(tx.db, condition, (workflow, *values))):
        tx.db.execute(
            "DELETE FROM package_set WHERE digest = ?1"
            " AND NOT EXISTS (SELECT 1 FROM package_resolution WHERE digest = ?1)",
            digest,
        )
