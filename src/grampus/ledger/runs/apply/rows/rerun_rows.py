"""Links the tasks of a rerun to their earlier sub-runs."""

from __future__ import annotations

from grampus.domain.reruns.selection import Selection
from grampus.ids import BACKFILL_PREFIX
from grampus.ledger.runs.apply.rows.task_ranges import IN_RANGE, ranges_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.storage.sqlite import Database


def read_children(db: Database, run: str, index: int) -> dict[int, str]:
    """Returns the sub-runs behind a task and its elements, or behind one element, by index."""
    found: dict[int, str] = {}
    for key in ranges_of(run, index):
        found.update(db.query(f"SELECT idx, source FROM rerun_child WHERE {IN_RANGE}", key))
        found.update(db.query(f"SELECT idx, child FROM sub_run WHERE {IN_RANGE}", key))
    return dict(sorted(found.items()))


def link_child(
    db: Database, run: str, index: int, source: str, selection: Selection | None
) -> None:
    """With a `selection`, the next sub-run of the task or element is a rerun of `source`."""
    text = "" if selection is None else selection.text()
    db.execute("INSERT OR REPLACE INTO rerun_child VALUES (?, ?, ?, ?)", (run, index, source, text))


def unlink_children(tx: RunTransaction, run: str, index: int) -> None:
    """Makes the sub-runs of a task or element start over."""
    tx.db.executemany(f"DELETE FROM rerun_child WHERE {IN_RANGE}", ranges_of(run, index))


def path_of(tx: RunTransaction, run: str) -> str:
    """Returns what precedes the names of a sub-run's tasks in a selection, such as `etl/`."""
    path = ""
    while owner := tx.db.one(
        "SELECT r.id, r.workflow, r.version, o.idx FROM origin o JOIN run r ON r.id = o.owner"
        " WHERE o.run = ?",
        (run,),
    ):
        run, workflow, version, index = owner
        path = f"{tx.graph(workflow, version).label(index)}/{path}"
    return path


def advise_selecting(tx: RunTransaction, run: str, task: str) -> str:
    """Returns how to run a task of a rerun, or of one of its sub-runs, that it has stopped at."""
    name, top = path_of(tx, run) + task, run
    while owner := tx.db.value("SELECT owner FROM origin WHERE run = ?", (top,)):
        if owner.startswith(BACKFILL_PREFIX):
            if not tx.db.value("SELECT cause FROM backfill WHERE id = ?", (owner,)):
                return f"To run it, add --task {name} to your command"
            break
        top = owner
    selection, is_trial = tx.db.one(
        "SELECT e.selection, v.trial FROM run r LEFT JOIN rerun e ON e.run = r.id"
        " JOIN workflow_version v ON v.name = r.workflow AND v.version = r.version WHERE r.id = ?",
        (top,),
    )
    if is_trial or not Selection.parse(selection or "").unfinished:
        return f"To run it, add --from {name} to your command"
    return f"To run it, use `grampus run retry {top} --latest --from {name}`"
