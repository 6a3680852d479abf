"""Holds the users and webhooks of a restored snapshot, because some may have lost access since."""

from __future__ import annotations

from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.people import TokenKind
from grampus.domain.schedules.event_schedule import HOOK_TOPICS
from grampus.ledger.access.changes import announce
from grampus.ledger.access.people import raise_stamp
from grampus.ledger.access.rows import has_users
from grampus.ledger.access.tokens import end_tokens_of
from grampus.ledger.restores.commands import DecideHeld, MarkRestored
from grampus.ledger.runs.apply.rows.held_rows import RESTORE
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.topics.commands import DeleteHook


def hold_users(tx: RunTransaction, command: MarkRestored) -> None:
    """Logins that were made with the node's token end, because nobody can tell whose they are."""
    if not has_users(tx.db):
        return
    tx.db.execute(
        "INSERT OR IGNORE INTO held_user SELECT name FROM person WHERE NOT disabled"
        " UNION SELECT who FROM access WHERE who GLOB 'group:*'"
    )
    end_tokens_of(tx, command.at, NODE_USER, tuple(TokenKind), RESTORE)
    announce(tx, command.at, NODE_USER)


def hold_hooks(tx: RunTransaction) -> None:
    tx.db.execute("INSERT OR IGNORE INTO held_user SELECT ? || name FROM hook", (HOOK_TOPICS,))


def forget_hook(tx: RunTransaction, command: DeleteHook) -> None:
    tx.db.execute("DELETE FROM held_user WHERE name = ?", (HOOK_TOPICS + command.name,))


def release_user(tx: RunTransaction, command: DecideHeld) -> bool:
    """Returns False unless the command releases a held user or webhook."""
    sql = "DELETE FROM held_user WHERE name = ? RETURNING 1"
    if not (command.release and tx.db.one(sql, (command.name,))):
        return False
    raise_stamp(tx, command.at, command.name)
    return True
