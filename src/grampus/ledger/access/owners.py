"""What belongs to a user besides their own tokens, and what happens to it when they are disabled.

Rule: trials, which include jobs, and open invitations end with their owner. Webhooks and tokens for
other users stay, because a team may depend on them, so they are listed for an admin to decide.
"""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from grampus.ledger.access.changes import actor_name
from grampus.ledger.access.commands import CreateApiToken, DisablePerson
from grampus.ledger.access.people import disable_person
from grampus.ledger.access.tokens import end_token
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import RetryRun
from grampus.ledger.runs.flow_commands import EndCleanup
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: Kernels are trials too, but they end as soon as their owner is no longer an author.
_TRIALS = """
FROM run r
CROSS JOIN version_scope s ON s.workflow = r.workflow AND s.version = r.version
CROSS JOIN workflow_version w ON w.name = r.workflow AND w.version = r.version AND w.trial = 1
    AND w.name NOT GLOB 'grampus.*'
"""
_ACTIVE_TRIALS = f"""
SELECT r.id, r.workflow {_TRIALS}
WHERE r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING') AND s.user = ? ORDER BY r.seq DESC
"""


class OwnedItem(Struct, frozen=True):
    kind: Literal["job", "invitation", "token", "webhook"]
    id: str
    #: The workflow of a job, or the name of a token or webhook.
    name: str
    #: Whom a token or invitation is for.
    user: str = ""


def store_creator(tx: RunTransaction, command: CreateApiToken) -> None:
    if tx.actor is not None:
        sql = "UPDATE api_token SET creator = ? WHERE id = ?"
        tx.db.execute(sql, (tx.actor.user, command.token.id))


def disable_owner(tx: RunTransaction, command: DisablePerson) -> object:
    """Disables a user, and ends their invitations and trials. Cleanup tasks are their code too, so
    they don't run."""
    answer = disable_person(tx, command)
    if isinstance(answer, Refusal) or not command.disabled:
        return answer
    invitations = "SELECT id FROM api_token WHERE creator = ? AND kind = 'invitation' ORDER BY id"
    for (id,) in tx.db.query(invitations, (command.name,)):
        end_token(tx, command.at, id, actor_name(tx))
    for run, _ in tx.db.query(_ACTIVE_TRIALS, (command.name,)):
        tx.apply(EndCleanup(command.at, run, actor_name(tx)))
    return answer


def refuse_orphaned_retry(tx: RunTransaction, command: RetryRun) -> Refusal | None:
    if owner := find_disabled_owner(tx.db, command.run):
        text = f"run {command.run} is a job or trial of {owner}, who is disabled"
        return Refusal("conflict", f"{text}. Submit it again under your own name")
    return None


def find_disabled_owner(db: Database, run: str) -> str:
    """Returns the owner of a trial if they are disabled, or ""."""
    sql = f"SELECT s.user {_TRIALS} JOIN person p ON p.name = s.user WHERE r.id = ? AND p.disabled"
    return db.value(sql, (run,)) or ""


def list_owned(queries: RunQueries, user: str, now: int) -> list[OwnedItem]:
    """Returns what a user has started or issued, as far as it still runs or works."""
    db = queries.database
    items = [OwnedItem("job", *row) for row in db.query(_ACTIVE_TRIALS, (user,))]
    issued = db.query(
        "SELECT kind, id, label, person FROM api_token WHERE creator = ?1 AND person <> ?1"
        " AND kind IN ('invitation', 'token') AND ended IS NULL AND expires > ?2"
        " ORDER BY kind, created, id",
        (user, now),
    )
    items += [OwnedItem(*row) for row in issued]
    hooks = db.query("SELECT name FROM hook WHERE author = ? ORDER BY name", (user,))
    return items + [OwnedItem("webhook", name, name) for (name,) in hooks]
