"""Records whether somebody has chosen the pattern `*` of an item, and which names are *earlier*.

Rule: once there are users, an item for `*` that nobody has chosen is *limited*: it reaches only the
workflows, services and notebooks that existed at that moment. If there were users before apply
version 15, the moment is the upgrade, and its script sets the marks. A name loses its mark
when it is deleted, so whoever takes it next gets nothing.
"""

from __future__ import annotations

from grampus.ledger.notes import marks
from grampus.ledger.runs.apply.rows import workflow_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.vault.apply import delete_item, put_item
from grampus.ledger.vault.commands import DeleteItem, PutForAll


def put_for_all(tx: RunTransaction, command: PutForAll) -> bool | Refusal:
    answer = put_item(tx, command)
    if not isinstance(answer, Refusal):
        tx.db.execute("INSERT OR IGNORE INTO vault_for_all (name) VALUES (?)", (command.name,))
    return answer


def delete_with_choice(tx: RunTransaction, command: DeleteItem) -> str | Refusal:
    answer = delete_item(tx, command)
    if command.scope == "*" and not isinstance(answer, Refusal):
        tx.db.execute("DELETE FROM vault_for_all WHERE name = ?", (command.name,))
    return answer


def mark_earlier(tx: RunTransaction) -> None:
    """Marks what exists when the first user or group arrives. Jobs and trials have no published
    workflow, so they can finish, but their names get nothing."""
    workflow_rows.mark_all_earlier(tx.db)
    workflow_rows.mark_other_runs_earlier(tx.db)
    marks.mark_notebooks_earlier(tx.db)


def unmark_deleted(tx: RunTransaction, name: str) -> None:
    """A renamed workflow can have unfinished runs under its old name. They keep the mark."""
    if workflow_rows.unmark_earlier(tx.db, name):
        workflow_rows.mark_runs_earlier(tx.db, name)
