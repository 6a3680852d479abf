"""Hides the dates of a pruned workflow, and later brings them back or forgets them.

Hidden rows stay where they are, so they still become outdated. Queries leave them out.
"""

from __future__ import annotations

from grampus.domain.scalars.duration import UNITS
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import DeleteWorkflow
from grampus.ledger.runs.events import WorkflowApplied
from grampus.ledger.succeeded_ticks.forgetting import forget_dates

#: Hidden dates last at least this long, and while a rollback can reach them or a run is left.
HIDDEN_MS = 400 * UNITS["d"]
_EXPIRED = """
SELECT workflow FROM pruned_workflow p WHERE at < ?
AND NOT EXISTS (SELECT 1 FROM source_history WHERE source = p.source AND number <= p.number)
AND NOT EXISTS (SELECT 1 FROM run WHERE workflow = p.workflow) ORDER BY workflow LIMIT 10
"""
_HEIR_BEFORE = """
SELECT heir FROM former_name WHERE name = ?1 AND version = (
    SELECT max(version) FROM workflow_version WHERE name = ?1 AND version < ?2 AND NOT trial
)
"""


def prune(tx: RunTransaction, at: int, name: str, source: str) -> object:
    """Deletes a workflow, but keeps its dates. Answers like `DeleteWorkflow`."""
    tx.db.execute(
        "INSERT INTO pruned_workflow SELECT w.name, w.version, ?2, coalesce(s.number, 0), ?3"
        " FROM workflow w LEFT JOIN source s ON s.name = ?2 WHERE w.name = ?1",
        (name, source, at),
    )
    answer = tx.apply(DeleteWorkflow(at, name))
    if isinstance(answer, Refusal):
        reveal(tx, name)
    for (expired,) in tx.db.query(_EXPIRED, (at - HIDDEN_MS,)):
        forget_hidden(tx, expired)
    return answer


def pruned_by(tx: RunTransaction, name: str) -> str | None:
    """Returns the source if the workflow's dates are hidden."""
    sql = "SELECT source FROM pruned_workflow WHERE workflow = ?"
    source: str | None = tx.db.value(sql, (name,))
    return source


def reveal(tx: RunTransaction, name: str) -> None:
    """Call it before the workflow is published again."""
    tx.db.execute("DELETE FROM pruned_workflow WHERE workflow = ?", (name,))


def forget_hidden(tx: RunTransaction, name: str) -> bool:
    """Returns False if the workflow has no hidden dates."""
    row = tx.db.one("DELETE FROM pruned_workflow WHERE workflow = ? RETURNING version, at", (name,))
    if row is not None:
        forget_dates(tx, name, *row)
    return row is not None


def delete_hidden(tx: RunTransaction, name: str) -> bool:
    """Deleting a pruned workflow forgets its dates. Returns False for any other workflow."""
    is_deleted = tx.db.value("SELECT deleted FROM workflow WHERE name = ?", (name,))
    return bool(is_deleted) and forget_hidden(tx, name)


def begin_without_dates(tx: RunTransaction, events: list[object]) -> None:
    """Somebody else's workflow may have nothing in common with the one that had its name."""
    for event in events:
        if not isinstance(event, WorkflowApplied):
            continue
        name = event.workflow
        if pruned_by(tx, name) is not None:
            dates = count_dates(tx, name)
            forget_hidden(tx, name)
            if dates:
                why = "they only return when the same project deploys it"
                set_note(tx, name, f"starts without the {dates} of the pruned {name}: {why}")
        elif heir := tx.db.value(_HEIR_BEFORE, (name, event.version)):
            advice = f"To move them back, set `renamed_from: {heir}`"
            set_note(tx, name, f"starts without dates, because they moved to {heir}. {advice}")


def count_dates(tx: RunTransaction, name: str) -> str:
    """Returns a text such as "3 dates", or "" if none has succeeded."""
    count = tx.db.value("SELECT ticks FROM data_name WHERE name = ?", (name,))
    if not count and tx.db.one("SELECT 1 FROM accepted_time WHERE workflow = ? LIMIT 1", (name,)):
        return "accepted dates"
    return f"{count:,} {'date' if count == 1 else 'dates'}" if count else ""


def set_note(tx: RunTransaction, name: str, text: str) -> None:
    sql = "INSERT OR REPLACE INTO date_note SELECT name, version, ? FROM workflow WHERE name = ?"
    tx.db.execute(sql, (text, name))
