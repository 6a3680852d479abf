"""Records health conditions together with their alerts."""

from __future__ import annotations

from grampus.domain.health.condition import Condition
from grampus.domain.health.tracker import Notice, opening_notice
from grampus.ledger.alerts import state_rows
from grampus.ledger.alerts.commands import RUN_CHANNEL, AddAlertRule
from grampus.ledger.alerts.raising import find_channels, write_alert
from grampus.ledger.alerts.rules import add_rule
from grampus.ledger.alerts.subjects import INCIDENT, RESOLVED
from grampus.ledger.health.commands import RecordConditions
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.events import Event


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
        for channel in find_channels(tx, command.at, "worker", notice.workflow):
            _write(tx, command.at, channel, notice)
    for key in command.forgotten:
        state_rows.delete_condition(db, *key)
    for record in command.changed:
        each = record.condition
        state_rows.put_condition(
            db,
            (
                each.kind, each.subject, each.cause, each.remedy, each.severity, each.since,
                each.evidence, int(record.is_present), record.incident, record.incidents,
            ),
        )  # fmt: skip
    tx.emit(ConditionsChanged, at=command.at, keep=False)
    return "recorded"


def add_alert_rule(tx: RunTransaction, command: AddAlertRule) -> object:
    """Adds a rule. A channel that gets its first one for `worker` is told the open incidents."""
    at, channel = command.at, command.channel
    was_told = channel in find_channels(tx, at, "worker", "")
    answer = add_rule(tx, command)
    if was_told:
        return answer
    incidents: dict[str, list[Condition]] = {}
    for row in tx.db.query(
        "SELECT incident, kind, subject, cause, remedy FROM health_condition"
        " WHERE incident > '' ORDER BY incident, since, kind, subject"
    ):
        incidents.setdefault(row[0], []).append(Condition(*row[1:]))
    for incident, conditions in incidents.items():
        notice = opening_notice(incident, conditions)
        if channel in find_channels(tx, at, "worker", notice.workflow):
            _write(tx, at, channel, notice)
    return answer


def _write(tx: RunTransaction, at: int, channel: str, notice: Notice) -> None:
    if notice.is_resolved and channel.startswith(RUN_CHANNEL):
        return  # That workflow is meant to repair something.
    subject = (RESOLVED if notice.is_resolved else INCIDENT) + notice.incident
    write_alert(
        tx, at, channel, "worker", workflow=notice.workflow, text=notice.text, subject=subject
    )
