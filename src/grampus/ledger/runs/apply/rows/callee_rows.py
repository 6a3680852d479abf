"""Records which versions the calls of a workflow start. See `domain.flow.workflow_calls`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from grampus.domain.flow.workflow_calls import approvals_of
from grampus.domain.workflow import called_by
from grampus.ledger.runs.apply.transaction import RunTransaction


def bind_versions(tx: RunTransaction, published: Mapping[str, int], callers: Iterable[str]) -> None:
    """Binds the calls among versions that one command has published. Only `callers` have any."""
    calls = {name: called_by(tx.definition(name, published[name])) for name in sorted(callers)}
    for name, version in published.items():
        reached = [name]
        for caller in reached:
            called = calls.get(caller, ())
            reached += [each for each in called if each in published and each not in reached]
        for callee in reached[1:]:
            tx.db.execute(
                "INSERT OR REPLACE INTO version_callee VALUES (?1, ?2, ?3, ?4, ?4)",
                (name, version, callee, published[callee]),
            )


def restore_callees(tx: RunTransaction, name: str, version: int, restored: int) -> None:
    """Lets a rollback call what the restored version has called."""
    if tx.graph(name, version).callees:
        tx.db.execute(
            "INSERT OR REPLACE INTO version_callee SELECT ?1, ?2, callee, callee_version, w.version"
            " FROM version_callee c JOIN workflow w ON w.name = callee"
            " WHERE workflow = ?1 AND c.version = ?3",
            (name, version, restored),
        )


def bind_run(tx: RunTransaction, run: str, name: str, version: int) -> None:
    """Fixes the callees of a new run, apart from those that it has from its own caller."""
    is_newest = version == tx.db.value("SELECT version FROM workflow WHERE name = ?", (name,))
    for callee, bound, newest_then, newest in tx.db.query(
        "SELECT callee, callee_version, newest, w.version FROM version_callee c JOIN workflow w"
        " ON w.name = callee WHERE workflow = ? AND c.version = ? ORDER BY callee",
        (name, version),
    ):
        old, new = tx.find_graph(callee, bound), tx.find_graph(callee, newest)
        if old is None or new is None or approvals_of(new.workflow) - approvals_of(old.workflow):
            continue
        is_replaced = is_newest and newest != newest_then and old.workflow != new.workflow
        tx.db.execute(
            "INSERT OR IGNORE INTO run_callee VALUES (?, ?, ?, ?)",
            (run, callee, bound, int(is_replaced)),
        )


def is_called(tx: RunTransaction, run: str) -> bool:
    """Returns True if a bound call has started the run."""
    sql = "SELECT 1 FROM called_run WHERE run = ?"
    return tx.db.one(sql, (run,)) is not None


def is_callee(tx: RunTransaction, name: str, version: int) -> bool:
    """Returns True if a run or another version may still call this version."""
    sql = (
        "SELECT 1 FROM run_callee WHERE callee = ?1 AND callee_version = ?2 UNION ALL"
        " SELECT 1 FROM version_callee WHERE callee = ?1 AND callee_version = ?2 LIMIT 1"
    )
    return tx.db.one(sql, (name, version)) is not None
