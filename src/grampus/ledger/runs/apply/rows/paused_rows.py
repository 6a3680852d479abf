"""Remembers which runs were paused with their workflow, so that they are resumed with it."""

from __future__ import annotations

from grampus.ledger.apply_versions import UNSTARTED_RUNS_VERSION
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.former_names import present_name


def add_paused(tx: RunTransaction, run: str) -> None:
    tx.db.execute("INSERT OR IGNORE INTO paused_with_workflow VALUES (?)", (run,))


def forget_paused(tx: RunTransaction, run: str) -> None:
    """Call it when somebody pauses or resumes the run itself, because that decision counts."""
    if tx.version >= UNSTARTED_RUNS_VERSION:
        tx.db.execute("DELETE FROM paused_with_workflow WHERE run = ?", (run,))


def list_paused(tx: RunTransaction, workflow: str) -> list[str]:
    """Returns them oldest first, including those from before the workflow was renamed."""
    if tx.version < UNSTARTED_RUNS_VERSION:
        return []
    rows = tx.db.query(
        "SELECT r.id, r.workflow FROM paused_with_workflow p CROSS JOIN run r ON r.id = p.run"
        " WHERE r.state = 'PAUSED' ORDER BY r.seq"
    )
    names = {name for _, name in rows}
    own = {name for name in names if workflow in (name, present_name(tx.db, name))}
    return [run for run, name in rows if name in own]
