"""Stores which versions of models a run applies. A run keeps the versions with which it began."""

from __future__ import annotations

from grampus.domain.model import ModelReference, read_reference
from grampus.domain.workflow import Score
from grampus.ledger.models.followed import (
    explain_unfollowed,
)
from grampus.ledger.models.rejections import Definitions, find_rejection
from grampus.ledger.runs.apply.transaction import RunTransaction


def find_version(tx: RunTransaction, reference: ModelReference) -> int | None:
    """Returns the version that `reference` names now, or None."""
    model, alias, version = reference
    if alias is not None:
        sql, values = (
            "SELECT version FROM model_alias WHERE model = ? AND alias = ?",
            (model, alias),
        )
    elif version is not None:
        sql = "SELECT version FROM model_version WHERE model = ? AND version = ?"
        values = (model, version)  # type: ignore[assignment]
    else:
        sql = "SELECT max(version) FROM model_version WHERE model = ?"
        values = (model,)  # type: ignore[assignment]
    found: int | None = tx.db.value(sql, values)
    return found


def keep_models(tx: RunTransaction, run: str) -> None:
    """Stores which versions the run applies, unless they are stored already. A model that does not
    exist is left out: its task fails, and a retry looks it up again. So is
    an alias whose version a service has rejected, and what the workflow may not follow."""
    found = tx.db.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
    if found is None:
        return
    graph, ledger = tx.graph(*found), Definitions.of(tx)
    for index in graph.models:
        action = graph.tasks[index].action
        assert isinstance(action, Score)
        reference = read_reference(action.model)
        version = None if reference is None else find_version(tx, reference)
        if reference is None or version is None or explain_unfollowed(tx.db, reference, found[0]):
            continue
        if not find_rejection(ledger, reference.model, reference.alias):
            tx.db.execute(
                "INSERT OR IGNORE INTO run_model (run, task, model, version) VALUES (?, ?, ?, ?)",
                (run, index, reference.model, version),
            )


def forget_models(tx: RunTransaction, run: str) -> None:
    tx.db.execute(
        "DELETE FROM run_model WHERE run = ?1 AND NOT EXISTS (SELECT 1 FROM run WHERE id = ?1)",
        (run,),
    )
