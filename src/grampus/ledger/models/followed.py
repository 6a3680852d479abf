"""Decides whether a workflow or service may follow an alias, or the newest version of a model.

Rule: a model is code that runs with the secrets of whoever uses it. So it counts only if the person
who moved the alias, or added the version, was an author of that workflow at the time. For a task,
its scope counts. A version that a definition names by number always counts.
"""

from __future__ import annotations

from grampus.domain.access.roles import Role, covers, patterns_for
from grampus.domain.model import ModelReference
from grampus.ledger.access.rows import actor_grants, has_users
from grampus.ledger.access.scopes import scope_of_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.storage.sqlite import Database

_ALIAS = "model = ? AND alias = ?"


def record_version(tx: RunTransaction, model: str, version: int, *, is_new: bool) -> None:
    """Records for which workflows a version counts. Adding it again makes it count for more."""
    _record(tx, "model_version", "model = ? AND version = ?", (model, version), is_new)


def record_alias(tx: RunTransaction, model: str, alias: str, *, is_new: bool) -> None:
    """Like `record_version`. `is_new` is false if the alias was set to the version that it had."""
    _record(tx, "model_alias", _ALIAS, (model, alias), is_new)


def _record(
    tx: RunTransaction, table: str, where: str, key: tuple[str, str | int], is_new: bool
) -> None:
    actor = tx.actor
    if actor is None or not has_users(tx.db):
        return
    known = "" if is_new else tx.db.value(f"SELECT counts_for FROM {table} WHERE {where}", key)
    if known is None:
        return
    patterns = patterns_for(actor_grants(tx.db, actor), Role.AUTHOR)
    if actor.run and not actor.user:
        patterns = (scope_of_run(tx.db, actor.run).pattern,)
    text = " ".join(sorted({*known.split(), *patterns}))
    tx.db.execute(f"UPDATE {table} SET counts_for = ? WHERE {where}", (text, *key))


def read_counts_for(tx: RunTransaction, model: str, alias: str) -> str | None:
    found: str | None = tx.db.value(
        f"SELECT counts_for FROM model_alias WHERE {_ALIAS}", (model, alias)
    )
    return found


def restore_counts_for(tx: RunTransaction, model: str, alias: str, text: str | None) -> None:
    tx.db.execute(f"UPDATE model_alias SET counts_for = ? WHERE {_ALIAS}", (text, model, alias))


def explain_unfollowed(db: Database, reference: ModelReference, workflow: str) -> str:
    """Returns why `workflow` may not follow the reference, or ""."""
    model, alias, number = reference
    columns = "SELECT version, author, counts_for FROM"
    if alias is not None:
        row = db.one(f"{columns} model_alias WHERE {_ALIAS}", (model, alias))
    elif number is None:
        newest = f"{columns} model_version WHERE model = ? ORDER BY version DESC LIMIT 1"
        row = db.one(newest, (model,))
    else:
        return ""
    if row is None or row[2] is None or any(covers(each, workflow) for each in row[2].split()):
        return ""
    version, who = row[:2]
    stranger = f"{who} is not an author of {workflow}"
    if alias is None:
        text = f"{who} added {model}@{version}, the newest version, and {stranger}"
        return f"{text}. To use it, name it by its number"
    return (
        f"{who} moved {reference} to version {version}, and {stranger}. To accept it, an author of"
        f" {workflow} runs `grampus model alias {model} {alias} {version}`"
    )
