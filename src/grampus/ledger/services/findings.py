"""Records what the leader has found out about a revision, or why nobody has checked it."""

from __future__ import annotations

import msgspec

from grampus.domain.service import (
    CHECKED,
    FINDINGS_SEPARATOR,
    PENDING,
    WARNED,
    WARNING_PREFIX,
    why_unchecked,
)
from grampus.ledger.models.apply import add_score
from grampus.ledger.models.rejections import Definitions
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import ServiceChanged
from grampus.ledger.services.commands import RecordFindings
from grampus.ledger.services.history import record_change
from grampus.storage.sqlite import Database

_DECODER = msgspec.json.Decoder(ServiceChanged)


def list_findings(db: Database, name: str, version: int, since: int = 0) -> list[str]:
    """Returns the texts of a revision's last try, oldest first."""
    found: list[str] = []
    sql = "SELECT data FROM service_event WHERE service = ? ORDER BY revision DESC"
    for (data,) in db.query(sql, (name,)):
        event = _DECODER.decode(data)
        if event.version != version:
            continue
        if event.change == "applied" and (found or event.at == since):
            break
        if event.change in (CHECKED, "admitted") and event.reason:
            found.insert(0, event.reason)
        elif event.change == "rolled-back":
            return ["it wasn't tried, because rollbacks are never held back", *found]
    return found


def record_findings(tx: RunTransaction, command: RecordFindings) -> str:
    name, version = command.name, command.version
    row = tx.db.one(
        "SELECT iif(rejected IS NULL, version, live), iif(preflight = ?, step_since, NULL)"
        " FROM service WHERE name = ?",
        (PENDING, name),
    )
    action = Definitions.of(tx).serve(name, version)
    if action is not None and action.version and command.metrics:
        add_score(
            tx, command.at, action.model, action.version, dict(command.metrics), command.score
        )
    if row != (version, command.since):
        return "stale"
    if command.text not in list_findings(tx.db, name, version, command.since or 0):
        record_change(tx, command.at, name, CHECKED, reason=command.text)
        if version == tx.db.value("SELECT live FROM service WHERE name = ?", (name,)):
            _note_warnings(tx, command.at, name, [command.text])
    return "done"


def note_unchecked(tx: RunTransaction, at: int, name: str, live: int, version: int) -> None:
    """Call it when an update begins without a replay."""
    before, after = (tx.graph(name, each).workflow for each in (live, version))
    if after.tasks[0].served is not None:
        why = why_unchecked(before, after) or "the service was stopped"
        record_change(tx, at, name, CHECKED, reason=f"it wasn't tried, because {why}")


def note_live_warnings(tx: RunTransaction, at: int, name: str, version: int) -> None:
    """Call it when a revision goes live."""
    since = tx.db.value("SELECT step_since FROM service WHERE name = ?", (name,))
    _note_warnings(tx, at, name, list_findings(tx.db, name, version, since))


def _note_warnings(tx: RunTransaction, at: int, name: str, findings: list[str]) -> None:
    warnings = [
        warning
        for text in findings
        for warning in (FINDINGS_SEPARATOR + text).split(FINDINGS_SEPARATOR + WARNING_PREFIX)[1:]
    ]
    if warnings:
        record_change(tx, at, name, WARNED, reason=FINDINGS_SEPARATOR.join(warnings))
