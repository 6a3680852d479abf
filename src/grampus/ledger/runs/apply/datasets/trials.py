"""Keeps trials away from the real data.

A trial writes private versions, and so does every run that it starts, however it does that. This is
recorded for each such run when it is created, because the run that started it can be deleted.
"""

from __future__ import annotations

from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.workbench import is_interpreter
from grampus.domain.workflow import StartWorkflow
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.datasets.partition_commits import add_layers
from grampus.ledger.runs.apply.datasets.trial_effects import event_id, record_cause
from grampus.ledger.runs.apply.datasets.versions import delete_all_versions
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_rows import latest_key, read_blobs, trial_of
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import read_shape
from grampus.ledger.runs.story import listed


def record_trial(
    tx: RunTransaction,
    run: str,
    graph: Graph,
    *,
    is_unpublished: bool,
    parent: str,
    backfill: str,
    event: int | None,
    source: str,
) -> None:
    """Records whose private versions a new run uses, if any. `parent` is the run that it is a
    sub-run of, `event` has started it, and it takes over tasks from the run `source`."""
    db, workflow = tx.db, graph.workflow
    starter = parent or (tx.actor.run if tx.actor is not None else "")
    if event is not None:
        starter = event_id(event)
        inherited = db.value("SELECT trial FROM trial_event WHERE event = ?", (event,)) or ""
    else:
        inherited = trial_of(db, starter) if starter else ""
    earlier = trial_of(db, source) if source else ""
    if source and not (earlier or is_unpublished or parent):
        inherited = ""  # A real run is continued only once, so its continuation has to be real.
    is_trial = is_unpublished and not (workflow.is_job or is_interpreter(workflow.name))
    trial = inherited or (run if is_trial else earlier)
    if not trial:
        if cause := backfill or starter:
            record_cause(tx, run, cause)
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


def find_written(tx: RunTransaction, workflow: str, version: int | None = None) -> str:
    """Returns a dataset that a workflow writes, also through those that it starts, or "". The
    default is its newest version."""
    todo = [(workflow, version)]
    for name, number in todo:
        number = number or tx.db.value("SELECT version FROM workflow WHERE name = ?", (name,))
        graph = tx.find_graph(name, number or 0)
        for task in graph.tasks if graph is not None else ():
            if task.writes:
                return min(task.writes)
            if isinstance(task.action, StartWorkflow) and (task.action.name, None) not in todo:
                todo.append((task.action.name, None))
    return ""


def find_writing_follower(tx: RunTransaction, workflow: str) -> tuple[str, str] | None:
    """Returns a direct or indirect follower of a workflow, and a dataset that it writes."""
    following = tx.db.query("SELECT schedule, name FROM follower_name ORDER BY schedule, name")
    reached = [workflow]
    for upstream in reached:
        for schedule, name in following:
            follower = workflow_of(schedule)
            if workflow_of(name) == upstream and follower not in reached:
                reached.append(follower)
                if dataset := find_written(tx, follower):
                    return follower, dataset
    return None


def may_count_for_tick(tx: RunTransaction, run: str, workflow: str) -> bool:
    """Returns False if a trial has started the run, and it writes private data, or its success
    would start a follower that writes real data. It warns about the latter."""
    if not (trial := trial_of(tx.db, run)):
        return True
    if found := find_writing_follower(tx, workflow):
        text = (
            f"it comes from the trial {trial}, so it doesn't count for its date. Otherwise"
            f" it would start {found[0]}, which writes dataset {found[1]}"
        )
        add_warning(tx, run, text)
    return not (found or _writes(tx, run))


def _writes(tx: RunTransaction, run: str) -> bool:
    workflow, version = tx.db.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
    return bool(find_written(tx, workflow, version))


def trial_of_actor(tx: RunTransaction) -> str:
    """Returns the trial whose task has sent the current command, or ""."""
    if tx.actor is None or not tx.actor.run:
        return ""
    return trial_of(tx.db, tx.actor.run)


def refuse_private_run(tx: RunTransaction, run: str) -> Refusal | None:
    """Refuses a repeated start if somebody else's trial has used its key on private data. The
    caller would take that run's success for a change of its own data."""
    trial = trial_of(tx.db, run)
    # Whoever continues a trial's run has asked for the private data.
    if trial in ("", trial_of_actor(tx)) or tx.db.one("SELECT 1 FROM rerun WHERE run = ?", (run,)):
        return None
    sql = "SELECT 1 FROM dataset_use WHERE run = ? AND (trial != '' OR writes)"
    if not (_writes(tx, run) or tx.db.one(sql, (run,))):
        return None
    return Refusal(
        "conflict",
        f"the trial {trial} has already used this key for run {run}, which works on a private copy"
        f" of the data. Use another key, or delete that run: grampus run delete {run}",
    )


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
        if shape := read_shape(db, key):
            copy = key._replace(trial=trial)
            db.execute("INSERT INTO partitioned_version VALUES (?, ?, ?, ?, ?, ?)", (*copy, *shape))
            add_layers(db, copy, key)


def forget_run(tx: RunTransaction, at: int, run: str) -> None:
    """Deletes the uses of a deleted run. The last run of a trial takes its versions with it."""
    db = tx.db
    db.execute("DELETE FROM dataset_use WHERE run = ?", (run,))
    db.execute("DELETE FROM trial_effect WHERE id = ?", (run,))
    trial = db.value("DELETE FROM trial_run WHERE run = ? RETURNING trial", (run,))
    if trial is None or db.one("SELECT 1 FROM trial_run WHERE trial = ?", (trial,)):
        return
    sql = "SELECT name FROM dataset WHERE trial = ? AND trial != '' ORDER BY name"
    for (name,) in db.query(sql, (trial,)):
        delete_all_versions(tx, at, name, trial)
        db.execute("DELETE FROM dataset WHERE name = ? AND trial = ?", (name, trial))
