"""Handlers that create and delete webhooks."""

from __future__ import annotations

from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.topics.commands import DeleteHook, PutHook
from grampus.ledger.topics.events import HooksChanged

MAX_HOOKS = 1_000


def put_hook(tx: RunTransaction, command: PutHook) -> bool | Refusal:
    is_new = tx.db.one("SELECT 1 FROM hook WHERE name = ?", (command.name,)) is None
    if is_new and tx.db.value("SELECT count(*) FROM hook") >= MAX_HOOKS:
        return Refusal("too-many", f"there are {MAX_HOOKS} hooks, which is the limit: delete some")
    tx.db.execute(
        "INSERT INTO hook (name, scheme, token, secret, created, author, received, events)"
        " VALUES (?, ?, ?, ?, ?, ?, NULL, 0) ON CONFLICT (name) DO UPDATE SET"
        " scheme = excluded.scheme, token = excluded.token, secret = excluded.secret,"
        " created = excluded.created, author = excluded.author",
        (
            command.name, command.scheme, command.token, command.secret, command.at, command.by,
        ),
    )  # fmt: skip
    tx.emit(HooksChanged, at=command.at, keep=False, hook=command.name, by=command.by)
    return is_new


def delete_hook(tx: RunTransaction, command: DeleteHook) -> str | Refusal:
    found = tx.db.one("DELETE FROM hook WHERE name = ? RETURNING 1", (command.name,))
    if found is None:
        return Refusal("not-found", f"there is no hook {command.name}")
    tx.emit(HooksChanged, at=command.at, keep=False, hook=command.name, by=command.by)
    return "deleted"
