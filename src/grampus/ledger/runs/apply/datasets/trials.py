"""Keeps trials away from the real data.

A trial writes private versions, and so does every run that it starts, however it does that. This is
recorded for each such run when it is created, because the run that started it can be deleted.
"""

from __future__ import annotations

from grampus.domain.workbench import is_interpreter
from grampus.ledger.runs.apply.datasets.versions import delete_all_versions
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_rows import latest_key, read_blobs, trial_of
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.story import listed


def record_trial(
    tx: RunTransaction,
    run: str,
    graph: Graph,
    *,
    is_unpublished: bool,
    parent: str,
    event: int | None,
    source: str,
) -> None:
    """Records whose private versions a new run uses, if any. `parent` is the run that it is a
    sub-run of, `event` has started it, and it takes over tasks from the run `source`."""
    db, workflow = tx.db, graph.workflow
    starter = parent or (tx.actor.run if tx.actor is not None else "")
    if event is not None:
        starter = db.value("SELECT sender FROM topic_event WHERE revision = ?", (event,)) or ""
    inherited = trial_of(db, starter) if starter else ""
    earlier = trial_of(db, source) if source else ""
    is_trial = is_unpublished and not (workflow.is_job or is_interpreter(workflow.name))
    trial = inherited or (run if is_trial else earlier)
    if not trial:
        return
    db.execute("INSERT OR REPLACE INTO trial_run VALUES (?, ?)", (run, trial))
    if trial == run and earlier:
        _copy_latest(tx, earlier, trial)
    private = {name for task in graph.tasks for name in task.writes}
    private |= {n for task in graph.tasks for n in task.reads if latest_key(db, n, trial).trial}
    if private and not (is_trial or parent):
        # Nothing else sets this run apart from those that use the real data.
        text = (
            f"it comes from the trial {trial}, so it uses a private copy of"
            f" {listed(sorted(private))}, and the real data doesn't change"
        )
        add_warning(tx, run, text)


def _copy_latest(tx: RunTransaction, earlier: str, trial: str) -> None:
    """Gives a trial what the tasks that it takes over have written."""
    db = tx.db
    sql = "SELECT name FROM dataset WHERE trial = ? AND trial != '' ORDER BY name"
    for (name,) in db.query(sql, (earlier,)):
        key = latest_key(db, name, earlier)
        db.execute("INSERT INTO dataset VALUES (?, ?, ?)", (name, trial, key.version))
        db.execute(
            "INSERT INTO dataset_version SELECT name, ?, version, base, at, keep, added, run,"
            " workflow, task, attempt, worker, author, request, restored, hash, size, files, path,"
            " data FROM dataset_version WHERE name = ? AND trial = ? AND version = ?",
            (trial, *key),
        )
        rows = [(name, trial, hash, key.version) for hash in read_blobs(db, key)]
        db.executemany("INSERT INTO dataset_blob VALUES (?, ?, ?, ?, NULL)", rows)


def forget_run(tx: RunTransaction, at: int, run: str) -> None:
    """Deletes the uses of a deleted run. The last run of a trial takes its versions with it."""
    db = tx.db
    db.execute("DELETE FROM dataset_use WHERE run = ?", (run,))
    trial = db.value("DELETE FROM trial_run WHERE run = ? RETURNING trial", (run,))
    if trial is None or db.one("SELECT 1 FROM trial_run WHERE trial = ?", (trial,)):
        return
    sql = "SELECT name FROM dataset WHERE trial = ? AND trial != '' ORDER BY name"
    for (name,) in db.query(sql, (trial,)):
        delete_all_versions(tx, at, name, trial)
        db.execute("DELETE FROM dataset WHERE name = ? AND trial = ?", (name, trial))
