"""Finds the inputs that `keep` has released. Only apply version 9 uses `refuse_expired`."""

from __future__ import annotations

from collections.abc import Collection

from grampus.domain.flow.elements import task_index
from grampus.domain.graph import references_of
from grampus.domain.run import EXPIRED_FILES
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

#: `keep` replaces a result with a pickle that holds the text of `describe_expired`.
_RESULTS = (
    "SELECT task FROM output WHERE run = ? AND encoding = 'pickle'"
    " AND instr(data, CAST(', as its `keep` says.' AS BLOB))"
)
#: Only the latest attempt counts. Files that were taken from another run are attempt 0.
_FILES = (
    "SELECT task FROM outcome o WHERE run = ?1 AND +hash = ?2 AND attempt = coalesce("
    "(SELECT attempt FROM task_run WHERE run = ?1 AND idx = o.task),"
    " (SELECT attempt FROM element WHERE run = ?1 AND idx = o.task), 0)"
)


def read_expired(db: Database, run: str) -> tuple[set[int], set[int]]:
    """Returns the tasks and elements whose results have expired, and those whose files have."""
    results = {index for (index,) in db.query(_RESULTS, (run,))}
    return results, {index for (index,) in db.query(_FILES, (run, EXPIRED_FILES))}


def refuse_expired(
    tx: RunTransaction,
    run: str,
    graph: Graph,
    again: Collection[int],
    elements: Collection[int] = (),
) -> Refusal | None:
    """The tasks `again` of `graph` are to run with the other results of `run`. Of the tasks that
    `elements` belong to, only those elements run."""
    if graph.is_dynamic:
        return None
    row = read_run(tx, run)
    assert row is not None
    before = tx.graph(row.workflow, row.version)
    gone, gone_files = read_expired(tx.db, run)
    results = {before.label(index) for index in gone}
    files = {before.task(index).name for index in gone_files}
    if not (results or files):
        return None

    def expired_inputs(index: int) -> list[int]:
        used = references_of(graph.tasks[index])
        names = results.intersection(used.outputs) | files.intersection(used.folders)
        return sorted(graph.index[name] for name in names)

    missing = {up for index in again for up in expired_inputs(index) if up not in again}
    missing |= gone.intersection(map(task_index, elements))
    if not missing:
        return None
    first = min(missing)
    while inputs := expired_inputs(first):
        first = inputs[0]
    covered = {first, *graph.all_downstream([first])}
    fix = f"use --from {graph.label(first)}"
    if any(not covered.issuperset(expired_inputs(index)) for index in (*covered, *again)):
        fix = f"run the whole workflow: grampus run start --like {run}"
    text = f"the output of {graph.label(min(missing))} in run {run} has expired because of `keep`"
    return Refusal("conflict", f"{text}. To compute it again, {fix}")
