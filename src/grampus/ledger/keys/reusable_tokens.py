"""Handlers for reusable join tokens, and for the admission of ephemeral workers."""

from __future__ import annotations

from grampus.ledger.commands import Refusal
from grampus.ledger.keys import join_tokens
from grampus.ledger.keys.join_token_commands import (
    AdmitEphemeral,
    CreateGroupToken,
    CreateReusableToken,
    UseToken,
)
from grampus.ledger.keys.keyspace import Keyspace

#: Reusable tokens admit no more workers while the cluster has this many keys.
MAX_WORKER_KEYS = 20_000


def create_reusable_token(space: Keyspace, command: CreateReusableToken) -> str | Refusal:
    token = command.token
    # Only a token with a name can replace the key of a worker.
    if token.role != "worker" or token.name:
        return Refusal("conflict", "a reusable token is for workers, and cannot name one")
    if command.group:
        answer = join_tokens.create_group_token(
            space, CreateGroupToken(command.at, token, command.group)
        )
    else:
        answer = join_tokens.create_token(space, token)
    if not isinstance(answer, Refusal):
        space.db.execute("UPDATE join_token SET reusable = 1 WHERE id = ?", (token.id,))
    return answer


def use_token(space: Keyspace, command: UseToken) -> str | Refusal:
    """Admits a node like `join_tokens.use_token`, but leaves a reusable token unused."""
    db = space.db
    is_reusable = db.value("SELECT reusable FROM join_token WHERE id = ?", (command.id,))
    if is_reusable and db.value("SELECT count(*) FROM worker_key") >= MAX_WORKER_KEYS:
        return Refusal("too-many", f"{MAX_WORKER_KEYS} workers have joined already: remove some")
    answer = join_tokens.use_token(space, command)
    if isinstance(answer, Refusal):
        return answer
    if is_reusable:
        sql = "UPDATE join_token SET used = NULL, used_by = '', key = '' WHERE id = ?"
        db.execute(sql, (command.id,))
    if command.role == "worker":
        db.execute("DELETE FROM ephemeral_worker WHERE name = ?", (command.name,))
    return answer


def admit_ephemeral(space: Keyspace, command: AdmitEphemeral) -> str | Refusal:
    if command.use.role != "worker":
        return Refusal("conflict", "only a worker can be ephemeral")
    answer = use_token(space, command.use)
    if isinstance(answer, Refusal):
        return answer
    space.db.execute("INSERT INTO ephemeral_worker (name) VALUES (?)", (command.use.name,))
    return join_tokens.worker_group(space.db, command.use.name)
