"""Rejects a revision whose port the network can reach, which gets past the gateway's login.

A worker only reports what it sees, at the beginning of a replica's reason. The report is judged
before it is recorded, so such a replica never gets a request.
"""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.exposure import may_be_exposed
from grampus.domain.reason_codes import ReasonCode
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.previous_release.earlier_access import counts_as_exposed
from grampus.ledger.services.commands import ReportHealth
from grampus.ledger.services.history import record_change
from grampus.ledger.services.reconcile import end_replica
from grampus.ledger.services.steps import reject

REFUSAL = (
    "other machines can reach its port without a login. Make it listen on 127.0.0.1 only, or set"
    " `exposed: true` if you want that"
)
_REPLICA = """
SELECT p.service, p.run, p.version, r.version
FROM attempt a JOIN run r ON r.id = a.run JOIN replica p ON p.service = r.workflow AND p.run = r.id
WHERE a.session = ? AND a.n = ? AND a.ended IS NULL
"""


def judge_exposure(tx: RunTransaction, command: ReportHealth) -> ReportHealth:
    """Returns the report as it is to be recorded."""
    if not ReasonCode.EXPOSED.is_in(command.reason):
        return command
    row = tx.db.one(_REPLICA, (command.session, command.n))
    if row is None or may_be_exposed(tx.graph(row[0], row[3]).workflow):
        rest = ReasonCode.EXPOSED.detail(command.reason).removeprefix("; ")
        return replace(command, reason=rest)
    name, run, version, _ = row
    if counts_as_exposed(tx.db, tx.version, name, version):
        return command
    _refuse_revision(tx, command.at, name, version)
    end_replica(tx, command.at, name, run, REFUSAL)
    return replace(command, ready=False, reason=REFUSAL)


def _refuse_revision(tx: RunTransaction, at: int, name: str, version: int) -> None:
    """Returns to the live revision. If there is no other one, it stops the service, because each
    replacement would open the port again."""
    sql = "SELECT version, live, rejected FROM service WHERE name = ? AND NOT stopped"
    if (row := tx.db.one(sql, (name,))) is None:
        return
    newest, live, rejected = row
    if version == live or (version == newest and not live):
        tx.db.execute("UPDATE service SET stopped = 1 WHERE name = ?", (name,))
        record_change(tx, at, name, "rejected", reason=REFUSAL)
    elif version == newest and rejected is None:
        reject(tx, at, name, REFUSAL)
