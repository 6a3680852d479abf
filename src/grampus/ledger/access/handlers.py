"""Applies commands on behalf of callers."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.people import TokenKind
from grampus.ledger.access import audit
from grampus.ledger.access.commands import (
    AddPerson,
    CreateApiToken,
    DisablePerson,
    GrantRole,
    RenewNodeToken,
    RevokeApiToken,
    RevokeRole,
)
from grampus.ledger.access.rows import node_token_number
from grampus.ledger.access.scopes import account_of
from grampus.ledger.actor import NO_STAMP, STALE_RIGHTS, As
from grampus.ledger.commands import UNKNOWN_COMMAND, Refusal
from grampus.ledger.keys.handlers import HANDLERS as KEY_HANDLERS
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import RunRetried, RunSubmitted, WorkflowApplied
from grampus.storage.sqlite import Database

#: The tags of the commands that publish several definitions. Their package imports this one.
_PUBLISHING = ("stage-part", "publish-all", "deploy")
_OF_RIGHTS = (AddPerson, DisablePerson, GrantRole, RevokeRole, RevokeApiToken, RenewNodeToken)


def apply_as(tx: RunTransaction, actor: As) -> object:
    if not _has_same_rights(tx.db, actor):
        return Refusal(STALE_RIGHTS, "the rights of the caller have changed")
    if not actor.command:
        _record(tx.db, actor, actor.target, "ok", False)
        return "recorded"
    inner = tx.decode(actor.command)
    if inner is None or isinstance(inner, As):
        return UNKNOWN_COMMAND
    before = len(tx.batch.events)
    tx.actor = actor
    if handle_keys := KEY_HANDLERS.get(type(inner)):
        tx.space.user, tx.space.account = actor.user, account_of(tx, actor)
        answer, events = handle_keys(tx.space, inner), []
        tx.space.user = tx.space.account = ""
    else:
        answer, events = tx.apply(inner), tx.batch.events[before:]
    tx.actor = None
    applied = _store_authors(tx.db, actor, events)
    if isinstance(answer, Refusal):
        _record(tx.db, actor, actor.target, answer.code, False)
    elif inner.__struct_config__.tag in _PUBLISHING:
        for workflow in applied:
            audit.write_row(
                tx.db, actor.at, actor.who, actor.token, actor.operation, workflow, is_distinct=True
            )
    else:
        _record(tx.db, actor, actor.target, "ok", _changes_rights(inner))
    return answer


def _has_same_rights(db: Database, actor: As) -> bool:
    if actor.token:
        # A login that was made with the node's token has no user.
        sql = (
            "SELECT coalesce(p.stamp, 0) FROM api_token t LEFT JOIN person p ON p.name = t.person"
            " WHERE t.id = ? AND t.ended IS NULL"
        )
        return bool(db.one(sql, (actor.token,)) == (actor.stamp,))
    if actor.stamp == NO_STAMP or actor.user == NODE_USER:
        return True
    if actor.user:
        sql = "SELECT stamp FROM person WHERE name = ?"
        return bool(db.one(sql, (actor.user,)) == (actor.stamp,))
    return node_token_number(db) == actor.stamp


def _changes_rights(command: object) -> bool:
    if isinstance(command, CreateApiToken):
        return command.token.kind in (TokenKind.TOKEN, TokenKind.INVITATION)
    return type(command) in _OF_RIGHTS


def _record(db: Database, actor: As, target: str, outcome: str, of_rights: bool) -> None:
    audit.write_row(
        db, actor.at, actor.who, actor.token, actor.operation, target, outcome, of_rights=of_rights
    )


def _store_authors(db: Database, actor: As, events: Sequence[object]) -> list[str]:
    """Stores who has made the versions and runs of these events. Returns the applied workflows."""
    applied = []
    for event in events:
        if isinstance(event, WorkflowApplied):
            applied.append(event.workflow)
            db.execute(
                "INSERT OR IGNORE INTO version_author (workflow, version, who)"
                " SELECT name, version, ? FROM workflow_version WHERE name = ? AND version = ?",
                (actor.name, event.workflow, event.version),
            )
        elif isinstance(event, RunSubmitted | RunRetried) and (actor.user or actor.run):
            db.execute(
                "INSERT OR IGNORE INTO run_author (run, who, user, sender)"
                " SELECT id, ?, ?, ? FROM run WHERE id = ?",
                (actor.who, actor.user, actor.run, event.run),
            )
    return applied
