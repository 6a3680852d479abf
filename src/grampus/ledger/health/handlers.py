"""Records health conditions together with their alerts."""

from __future__ import annotations

from grampus.ledger.alerts.raising import find_channels, write_alert
from grampus.ledger.alerts.subjects import INCIDENT, RESOLVED
from grampus.ledger.apply_versions import HEALTH_VERSION
from grampus.ledger.health.commands import RecordConditions
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.events import Event
from grampus.ledger.subject import Subject


class ConditionsChanged(Event, frozen=True, tag="conditions.changed", kw_only=True):
    """The list of conditions has changed. This event is published, but not stored."""


def record_conditions(tx: RunTransaction, command: RecordConditions) -> str | Refusal:
    db = tx.db
    if db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    for notice in command.notices:
        is_open = db.one("SELECT 1 FROM health_condition WHERE incident = ?", (notice.incident,))
        if bool(is_open) != notice.is_resolved:
            continue
        subject = (RESOLVED if notice.is_resolved else INCIDENT) + notice.incident
        for channel in find_channels(tx, command.at, "worker", notice.workflow):
            write_alert(
                tx, command.at, channel, "worker", workflow=notice.workflow, text=notice.text,
                subject=subject,
            )  # fmt: skip
    for key in command.forgotten:
        db.execute("DELETE FROM health_condition WHERE kind = ? AND subject = ?", key)
    for record in command.changed:
        each = record.condition
        db.execute(
            "INSERT OR REPLACE INTO health_condition VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)",
            (
                each.kind, each.subject, each.cause, each.remedy, each.severity, each.since,
                int(record.is_present), record.incident, record.incidents,
            ),
        )  # fmt: skip
    tx.emit(ConditionsChanged, at=command.at, keep=False)
    return "recorded"


CONDITIONS = Subject(HEALTH_VERSION, commands={RecordConditions: record_conditions})
