"""Orders the changes of experiments, and keeps the blobs that they need.

Their owners in `blob_ref` begin with a word and a colon, which the ID of a run never does.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import PurePosixPath

import msgspec

from grampus.domain.access.visible import runs_private_note
from grampus.domain.run import AttemptState
from grampus.ledger.access.rows import has_users
from grampus.ledger.bookings.commands import ReportAttempt2
from grampus.ledger.commands import Refusal
from grampus.ledger.experiments.commands import (
    AttemptKey,
    Change,
    ChangeExperiments,
    DeleteArtifacts,
    DropCurves,
    FoldExperiments,
    KeepCurves,
    PutArtifact,
    Stage,
)
from grampus.ledger.experiments.element_params import trial_values
from grampus.ledger.models.commands import AddModelVersion
from grampus.ledger.runs.apply.rows import blob_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import AttemptFinished
from grampus.storage.sqlite import Database

#: An attempt without a summary doesn't become a row of its workflow's experiment.
_KEEP_PRIVATE = f"""
UPDATE experiment_curve SET summary = x'', params = CAST('{{}}' AS BLOB)
WHERE session = ? AND n = ? AND EXISTS (
    SELECT 1 FROM run r JOIN workflow_version v ON v.name = r.workflow AND v.version = r.version
    WHERE r.id = experiment_curve.run AND v.trial AND {runs_private_note("v")})
"""


def change_experiments(tx: RunTransaction, command: ChangeExperiments) -> bool | Refusal:
    db, registry = tx.db, command.registry
    if command.change.n != (db.value("SELECT max(n) FROM experiment_change") or 0) + 1:
        return False
    if isinstance(registry, AddModelVersion):
        newest = db.value("SELECT version FROM model WHERE name = ?", (registry.model,))
        if command.version != (newest or 0) + 1:
            return False
    if registry is not None:
        answer = tx.apply(registry)
        if isinstance(answer, Refusal):
            return answer
    _insert(db, command.change)
    for folder in command.deleted_folders:
        delete_artifacts(tx, DeleteArtifacts(command.at, folder))
    db.executemany(
        "UPDATE experiment_curve SET stage = ? WHERE session = ? AND n = ? AND stage = ?",
        [(Stage.LISTED.value, *key, Stage.KEPT.value) for key in command.listed],
    )
    return True


def fold_experiments(tx: RunTransaction, command: FoldExperiments) -> None:
    db, change = tx.db, command.change
    if db.value("SELECT id FROM experiment_change WHERE n = ?", (change.n,)) == change.id:
        db.execute("DELETE FROM experiment_change WHERE n <= ?", (change.n,))
        owners = _change_owner(0), _change_owner(change.n)
        blob_rows.drop_refs_from_to(db, *owners)
        _insert(db, change)


def _insert(db: Database, change: Change) -> None:
    row = change.n, change.id, change.size, " ".join(change.parts), change.data
    db.execute("INSERT INTO experiment_change VALUES (?, ?, ?, ?, ?)", row)
    _set_blobs(db, _change_owner(change.n), change.parts)


def _change_owner(n: int) -> str:
    return f"change:{n:016}"


def _set_blobs(db: Database, owner: str, hashes: Iterable[str]) -> None:
    blob_rows.drop_refs(db, owner)
    rows = [(hash, owner) for hash in hashes if hash]
    blob_rows.add_refs(db, rows)


def put_artifact(tx: RunTransaction, command: PutArtifact) -> Refusal | None:
    db, path = tx.db, command.file
    if db.one("SELECT 1 FROM experiment_file WHERE path > ? AND path < ? LIMIT 1", below(path)):
        return Refusal("conflict", f"{path} is a folder: choose another name for the file")
    for folder in map(str, PurePosixPath(path).parents):
        if db.one("SELECT 1 FROM experiment_file WHERE path = ?", (folder,)):
            return Refusal("conflict", f"{folder} is a file: choose another name for the folder")
    row = path, command.size, " ".join(command.parts)
    db.execute("INSERT OR REPLACE INTO experiment_file VALUES (?, ?, ?)", row)
    _set_blobs(db, f"artifact:{path}", command.parts)
    return None


def delete_artifacts(tx: RunTransaction, command: DeleteArtifacts) -> None:
    db, path = tx.db, command.path
    db.execute("DELETE FROM experiment_file WHERE path = ?", (path,))
    _set_blobs(db, f"artifact:{path}", ())
    db.execute("DELETE FROM experiment_file WHERE path > ? AND path < ?", below(path))
    blob_rows.drop_refs_between(db, *below(f"artifact:{path}"))


def below(folder: str) -> tuple[str, str]:
    """Returns the bounds of the paths in a folder. "0" is the character after the slash."""
    return f"{folder}/", f"{folder}0"


def note_curves(tx: RunTransaction, command: ReportAttempt2) -> None:
    """Copies what describes an attempt with metrics, because its run will be deleted first."""
    summary, key = command.summary, (command.session, command.n)
    if summary is None or not (summary.metrics or summary.params):
        # A trial whose MLflow run has only files or tags still needs its params.
        if _has_succeeded_with_mlflow(tx, key):
            _add_attempt(tx, key, b"", Stage.KEPT)
        return
    # A lost attempt can still report.
    tx.db.execute(
        "DELETE FROM experiment_curve WHERE session = ? AND n = ? AND length(summary) = 0", key
    )
    _add_attempt(tx, key, msgspec.msgpack.encode(summary), Stage.REPORTED)


def _has_succeeded_with_mlflow(tx: RunTransaction, key: AttemptKey) -> bool:
    row = tx.db.one(
        "SELECT r.workflow, r.version, a.task FROM attempt a JOIN run r ON r.id = a.run"
        " WHERE a.session = ? AND a.n = ? AND a.state = 'SUCCEEDED'",
        key,
    )
    return row is not None and tx.graph(row[0], row[1]).task(row[2]).mlflow


def note_interruptions(tx: RunTransaction, events: list[object]) -> None:
    """An attempt that didn't succeed may have left MLflow runs open, even without any metrics."""
    for event in events:
        if isinstance(event, AttemptFinished) and event.state != AttemptState.SUCCEEDED:
            definition = tx.db.one("SELECT workflow, version FROM run WHERE id = ?", (event.run,))
            if definition and not event.not_yet and tx.graph(*definition).task(event.index).mlflow:
                _add_attempt(tx, (event.session, event.n), b"", Stage.KEPT)


def _add_attempt(tx: RunTransaction, key: AttemptKey, summary: bytes, stage: Stage) -> None:
    found = tx.db.one(
        "SELECT a.run, a.task, a.attempt, r.workflow, r.version, a.state, a.started, a.ended,"
        " r.params FROM attempt a JOIN run r ON r.id = a.run"
        " WHERE a.session = ? AND a.n = ? AND a.ended IS NOT NULL",
        key,
    )
    if found is not None:
        run, index, attempt, workflow, version, state, *times, params = found
        graph = tx.graph(workflow, version)
        if values := trial_values(tx, graph, run, index, params):
            params = b"[%b,%b]" % (params, values)
        elif not summary and state == AttemptState.SUCCEEDED:
            return
        task = graph.label(index)
        tx.db.execute(
            "INSERT OR IGNORE INTO experiment_curve"
            " VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, '', ?)",
            (*key, run, task, attempt, workflow, state, *times, params, summary, stage.value),
        )


def keep_curves(tx: RunTransaction, command: KeepCurves) -> None:
    for (session, n), hash in command.streams:
        tx.db.execute(
            "UPDATE experiment_curve SET hash = ?, stage = ?"
            " WHERE session = ? AND n = ? AND stage = ?",
            (hash, Stage.KEPT.value, session, n, Stage.REPORTED.value),
        )
        if tx.db.changes():
            _set_blobs(tx.db, f"curve:{session}:{n}", [hash])
            if has_users(tx.db):
                tx.db.execute(_KEEP_PRIVATE, (session, n))


def drop_curves(tx: RunTransaction, command: DropCurves) -> None:
    for session, n in command.attempts:
        tx.db.execute("DELETE FROM experiment_curve WHERE session = ? AND n = ?", (session, n))
        _set_blobs(tx.db, f"curve:{session}:{n}", ())
