"""Gives attempts their versions when they start, and adds a writer's version with its success."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec
from msgspec.structs import replace

from grampus.domain.datasets.damage import advise, find_damage
from grampus.domain.datasets.expiry import describe_early_expiry
from grampus.domain.datasets.formats import WORKER_TOO_OLD
from grampus.domain.datasets.no_data import empty_key
from grampus.domain.datasets.options import in_full
from grampus.domain.datasets.records import is_records
from grampus.domain.datasets.versions import Change, version_name
from grampus.domain.flow.elements import element_index
from grampus.domain.run import AttemptState
from grampus.ledger.runs.apply.datasets.handing_on import leave, record_seen
from grampus.ledger.runs.apply.datasets.named_partitions import (
    has_other_element_read,
    link_named_partitions,
)
from grampus.ledger.runs.apply.datasets.partition_stages import take_offer, why_bad_offer
from grampus.ledger.runs.apply.datasets.snapshots import choose_from_snapshot
from grampus.ledger.runs.apply.datasets.task_commits import commit_partitions, commit_whole
from grampus.ledger.runs.apply.datasets.versions import Source, forget_ticks
from grampus.ledger.runs.apply.datasets.write_refusals import why_emptied
from grampus.ledger.runs.apply.rows.warning_rows import add_warning, withdraw_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal, ReportAttempt
from grampus.ledger.runs.dataset_flow.dated_writers import find_dated_writer
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_flow.inputs import Inputs, lacks_period, read_levels
from grampus.ledger.runs.dataset_flow.ordering import read_ordering
from grampus.ledger.runs.dataset_flow.replacements import find_hidden_base
from grampus.ledger.runs.dataset_flow.rivals import find_rival
from grampus.ledger.runs.dataset_flow.selection import Choice, choose, is_about_order
from grampus.ledger.runs.dataset_flow.turns import Turns
from grampus.ledger.runs.dataset_rows import (
    WROTE_DRAFT,
    VersionKey,
    has_version,
    is_draft,
    latest_key,
    read_given,
    read_selectors,
    read_writer,
    reader_index,
    trial_of,
    trial_of_line,
)
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import changed_since, find_intact, read_shape
from grampus.ledger.runs.previous_release.dataset_formats import needed_by_datasets
from grampus.ledger.runs.previous_release.earlier_versions import only_warns

_CHANGE = msgspec.msgpack.Decoder(Change)
#: The row of the version that a task has now. Rows of earlier rounds stay if they have written.
_CURRENT = "run = ? AND idx = ? AND name = ? AND wrote IS NULL"


def check_starts(
    tx: RunTransaction, run: str, graph: Graph, indexes: Iterable[int]
) -> Refusal | None:
    """Refuses attempts that start together, unless each can have its datasets now."""
    names, turns = list[str](), Turns(tx.db, tx.find_graph)
    partitions: list[tuple[str, str]] = []
    for index in indexes:
        names += graph.wholly_written(index)
        for name in graph.partly_written(index):
            partitions += [(name, each) for each in read_selectors(tx.db, run, index, name)]
        if lacks_period(tx.db, tx.find_graph, run, graph, index):
            return Refusal("not-due", f"the dates that run {run} follows aren't known yet")
        if holds := turns.blockers(run, graph, index):
            return Refusal("no-place", f"it is another run's turn at dataset {holds[0].name}")
        if rival := find_rival(tx.db, run, graph, index):
            return Refusal("no-place", f"dataset {rival.dataset} has another writer")
    if len(set(partitions)) < len(partitions) or any(name in names for name, _ in partitions):
        return Refusal("no-place", "two of these tasks write one partition")
    trial = trial_of(tx.db, run) if names else ""
    for name in names:
        if names.count(name) > 1 or read_writer(tx.db, name, trial) is not None:
            return Refusal("no-place", f"dataset {name} has another writer")
    return None


def give_versions(
    tx: RunTransaction, at: int, run: str, graph: Graph, index: int, attempt: tuple[int, int]
) -> None:
    """Records the versions of an attempt that starts. `attempt` is its session and its `n`."""
    db, task = tx.db, graph.task(index)
    if not (task.reads or task.writes):
        return
    trial, line = trial_of(db, run), line_of(db, run)
    round = db.value("SELECT round FROM run WHERE id = ?", (run,))
    for name in graph.wholly_written(index):
        db.execute("INSERT INTO dataset_writer VALUES (?, ?, ?, ?)", (name, trial, *attempt))
    for name in sorted(task.writes):
        if round > 1:
            _withdraw_order_warning(tx, run, index, name)
        writer = None if line else find_dated_writer(db, tx.find_graph, run, index, name)
        key = None if writer is None else find_hidden_base(db, writer, at)
        key = key or _select(tx, run, graph, index, latest_key(db, name, line))
        _record_use(tx, run, index, key, (round, at, 1, *attempt))
    if trial and (task.writes or any(latest_key(db, name, trial).trial for name in task.reads)):
        forget_ticks(tx, trial)
    reader = reader_index(graph, index)
    for name in sorted(task.reads.keys() & task.writes.keys()):
        # It reads the version that this attempt builds on. A map is still repaired as a whole.
        if reader == index or not has_other_element_read(db, run, reader, index):
            link_named_partitions(tx, run, reader, latest_key(db, name, line))
    for name in sorted(task.reads.keys() - task.writes.keys()):
        if _keeps_version(tx, run, graph, reader, name, round):
            continue
        db.execute(f"DELETE FROM dataset_use WHERE {_CURRENT}", (run, reader, name))
        key = _select(tx, run, graph, reader, latest_key(db, name, line))
        may_begin = key.version or in_full(task.reads[name]).allow_missing
        if may_begin or read_selectors(db, run, index, empty_key(name)):
            _record_use(tx, run, reader, key, (round, at, 0, 0, 0))
            link_named_partitions(tx, run, reader, key)


def _withdraw_order_warning(tx: RunTransaction, run: str, index: int, name: str) -> None:
    """`_select` warns again if it still holds. Elements share their warnings, so those stay."""
    sql = "SELECT text FROM run_warning WHERE run = ? AND task = ?"
    for (text,) in tx.db.query(sql, (run, index)):
        if is_about_order(text, name):
            withdraw_warning(tx, run, index, text)


def _select(
    tx: RunTransaction, run: str, graph: Graph, index: int, latest: VersionKey
) -> VersionKey:
    writes = latest.name in graph.task(index).writes
    as_latest = graph.written_as_latest(index) if writes else graph.latest_of(index)
    if latest.name in as_latest or read_ordering(tx.db, graph, run) is None:
        return latest
    levels, choice = read_levels(tx.db, tx.find_graph, run, index), None
    if not writes and read_shape(tx.db, latest):
        choice = Choice(latest)  # Rule 1.
    elif not writes:
        choice = choose_from_snapshot(tx, levels, latest.name)
    key, warning, is_refused = choice or choose(tx.db, Inputs(tx.db, levels), latest, writes=writes)
    if key.version and not writes:
        record_seen(tx, levels, key.name, key.version)
    if warning and not is_refused:
        add_warning(tx, run, warning, index=index, counts=False)
    return key


def _record_use(
    tx: RunTransaction, run: str, index: int, key: VersionKey, rest: tuple[int, ...]
) -> None:
    tx.db.execute(f"DELETE FROM dataset_use WHERE {_CURRENT}", (run, index, key.name))
    tx.db.execute(
        "INSERT OR REPLACE INTO dataset_use VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, NULL, NULL)",
        (run, index, *key, *rest),
    )


def _keeps_version(
    tx: RunTransaction, run: str, graph: Graph, reader: int, name: str, round: int
) -> bool:
    """Returns True if a reader has a version already. A new round of the run selects one
    again, unless it only completes a `map`, whose elements must all see the same."""
    db = tx.db
    if (key := read_given(db, run, reader, name)) is None:
        return False
    if db.value(f"SELECT round FROM dataset_use WHERE {_CURRENT}", (run, reader, name)) == round:
        if not is_records(name) or has_version(db, key):
            return True
        text = f"records of {name} expired while it ran, so later attempts read a newer version"
        if reader in graph.maps:
            add_warning(tx, run, text, index=reader)
        return False
    sql = "SELECT 1 FROM element WHERE run = ?1 AND idx >= ? AND idx < ? AND state = 'SUCCEEDED'"
    sql += f" AND round >= (SELECT since FROM map WHERE run = ?1 AND idx = {reader})"
    has_results = reader in graph.maps and db.one(
        sql,
        (run, element_index(reader, 0), element_index(reader + 1, 0)),
    )
    # If that version is gone, the attempt fails.
    if has_results and (has_version(db, key) or not key.version or not only_warns(db, run)):
        db.execute(f"UPDATE dataset_use SET round = ? WHERE {_CURRENT}", (round, run, reader, name))
        return True
    if has_results:
        text = (
            f"its other elements have read {version_name(name, key.version)}, which is no longer"
            " kept, so the repeated ones read the latest version"
        )
        add_warning(tx, run, text, index=reader)
    return False


def inherit_versions(tx: RunTransaction, at: int, run: str, graph: Graph, source: str) -> None:
    """Gives the maps of a new run the versions that they had in the run that it continues. As in a
    new round, a map keeps them only if it reuses finished elements."""
    definition = tx.db.one("SELECT workflow, version FROM run WHERE id = ?", (source,))
    if definition is None or graph.is_dynamic:
        return
    before = tx.graph(*definition)
    for index in graph.maps:
        task = graph.tasks[index]
        for name in sorted(task.reads) if task.name in before.index else ():
            if key := read_given(tx.db, source, before.index[task.name], name):
                _record_use(tx, run, index, key, (0, at, 0, 0, 0))


def release_datasets(tx: RunTransaction, session: int, n: int) -> None:
    """Lets other writers have the datasets of an attempt that has ended."""
    tx.db.execute("DELETE FROM dataset_writer WHERE session = ? AND n = ?", (session, n))


def why_no_commit(
    tx: RunTransaction, report: ReportAttempt, run: str, graph: Graph, index: int
) -> str:
    """Returns why the changes of an attempt that has succeeded can't become versions, or "".

    A live attempt holds its datasets. But a lost one has released them, so that another writer may
    have come in between."""
    db = tx.db
    for name in sorted(graph.task(index).writes):
        use = db.one(
            f"SELECT trial, version, change FROM dataset_use WHERE {_CURRENT}"
            " AND session = ? AND n = ? AND change NOT NULL",
            (run, index, name, report.session, report.n),
        )
        if use is None:
            return f"its worker did not report what it has written to dataset {name}"
        if why := why_bad_offer(tx, report, run, graph, index, name):
            return why
        base, change = VersionKey(name, *use[:2]), _CHANGE.decode(use[2])
        if why := why_emptied(db, graph, index, base, change):
            return why
        if not _is_holder(tx, report, run, graph, index, name):
            if why := _why_too_late(tx, run, graph, index, base):
                return why
    return ""


def _is_holder(
    tx: RunTransaction, report: ReportAttempt, run: str, graph: Graph, index: int, name: str
) -> bool:
    if name in graph.partly_written(index):
        sql = "SELECT session, n FROM partition_claim WHERE run = ? AND idx = ? AND +state = 'held'"
        holder = tx.db.one(f"{sql} LIMIT 1", (run, index))
    else:
        sql = "SELECT session, n FROM dataset_writer WHERE name = ? AND trial = ?"
        holder = tx.db.one(sql, (name, trial_of(tx.db, run)))
    return bool(holder == (report.session, report.n))


def _why_too_late(tx: RunTransaction, run: str, graph: Graph, index: int, base: VersionKey) -> str:
    """A lost attempt's success counts only if what it had is free and unchanged."""
    db, name = tx.db, base.name
    if Turns(db, tx.find_graph).blockers(run, graph, index):
        return f"it is another run's turn at dataset {name}"
    line = line_of(db, run)
    if name in graph.partly_written(index):
        is_taken = find_rival(db, run, graph, index) is not None
        has_changed = changed_since(db, base, read_selectors(db, run, index, name), line)
        if writer := find_dated_writer(db, tx.find_graph, run, index, name):
            has_changed = has_changed or writer.has_layers_after(base)
    else:
        is_taken = read_writer(db, name, trial_of(db, run)) is not None
        has_changed = latest_key(db, name, line) != base
    return f"dataset {name} has had another writer since" if is_taken or has_changed else ""


def check_report(
    tx: RunTransaction, report: ReportAttempt, run: str, graph: Graph, index: int
) -> ReportAttempt:
    """Returns the report of a live attempt as it counts: a success without its changes is a
    failure, and a damaged version gets advice."""
    if report.state == AttemptState.SUCCEEDED:
        if why := why_no_commit(tx, report, run, graph, index):
            return replace(report, state=AttemptState.FAILED, error=why, output=None)
    elif report.error == WORKER_TOO_OLD:
        if report.exit is None and needed_by_datasets(tx.db, graph.datasets_of(index)):
            return replace(report, state=AttemptState.CANCELLED)  # It waits for a newer one.
    elif damage := find_damage(report.error):
        name, blob = damage
        task = graph.task(index)
        if name in task.reads or name in task.writes:
            part, whole = find_intact(tx.db, name, blob) or ("", _last_without(tx, name, blob))
            return replace(report, error=report.error + advise(name, whole, part))
    return report


def _last_without(tx: RunTransaction, name: str, blob: str) -> int | None:
    found: int | None = tx.db.value(
        "SELECT max(version) FROM dataset_version v WHERE name = ?1 AND trial = '' AND NOT EXISTS"
        " (SELECT 1 FROM dataset_blob WHERE name = ?1 AND trial = '' AND hash = ?2"
        " AND v.version BETWEEN first AND coalesce(last, v.version))",
        (name, blob),
    )
    return found


def commit_changes(
    tx: RunTransaction, report: ReportAttempt, run: str, graph: Graph, index: int, attempt: int
) -> None:
    """Adds the versions of an attempt whose success counts. `why_no_commit` has checked them."""
    db, task = tx.db, graph.task(index)
    for name in sorted(task.writes):
        key, line = (run, index, name), line_of(db, run)
        change = _CHANGE.decode(db.value(f"SELECT change FROM dataset_use WHERE {_CURRENT}", key))
        base = read_given(db, *key)
        worker = db.value("SELECT name FROM session WHERE id = ?", (report.session,))
        source = Source(
            report.at, task.keep, change.added, run, graph.workflow.name, graph.label(index),
            attempt, worker,
        )  # fmt: skip
        if commit := take_offer(db, report, name, line):
            base = latest_key(db, name, line)  # Writers of other partitions may have come between.
            wrote = commit_partitions(tx, run, index, commit, source)
        else:
            wrote = commit_whole(tx, run, index, change, source)
        sql = f"UPDATE dataset_use SET wrote = ?, change = NULL WHERE {_CURRENT}"
        db.execute(sql, (WROTE_DRAFT if wrote and is_draft(line) else wrote, *key))
        if base is not None:
            left = base if wrote is None else VersionKey(name, line, wrote)
            leave(tx, run, index, left, base)
            sql = "DELETE FROM dataset_shortage WHERE name = ? RETURNING 1"
            if not trial_of_line(line) and db.one(sql, (name,)):
                add_warning(tx, run, describe_early_expiry(name))
