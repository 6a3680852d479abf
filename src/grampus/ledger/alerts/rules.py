"""Handlers of rules for alerts, and of muted workflows."""

from __future__ import annotations

from grampus.ledger import meta_rows
from grampus.ledger.alerts.commands import (
    AddAlertRule,
    AddLabeledAlertRule,
    MuteAlerts,
    RemoveAlertRule,
)
from grampus.ledger.alerts.events import AlertRulesChanged
from grampus.ledger.labels.rows import join_labels
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal

MAX_RULES, MAX_MUTES = 200, 200


def add_rule(tx: RunTransaction, command: AddAlertRule) -> int | Refusal:
    """Adds a rule, or returns the id of an equal one."""
    return _add(tx, command, "", "")


def add_labeled_rule(tx: RunTransaction, command: AddLabeledAlertRule) -> int | Refusal:
    """Adds a rule for tags and owners, or returns the id of an equal one."""
    return _add(tx, command.rule, join_labels(command.tags), join_labels(command.owners))


def _add(tx: RunTransaction, command: AddAlertRule, tags: str, owners: str) -> int | Refusal:
    events = ",".join(sorted(set(command.events)))
    known: int | None = tx.db.value(
        "SELECT id FROM alert_rule WHERE events = ? AND scope = ? AND channel = ?"
        " AND (tags, owners) = (?, ?)",
        (events, command.scope, command.channel, tags, owners),
    )
    if known is not None:
        return known
    if tx.db.value("SELECT count(*) FROM alert_rule") >= MAX_RULES:
        text = f"there are {MAX_RULES} rules, which is the limit: remove some"
        return Refusal("too-many", text)
    # Ids are never used again, so a repeated request to remove a rule cannot remove another one.
    meta_rows.set_default(tx.db, "alert_rule", 0)
    rule: int = meta_rows.add_to(tx.db, "alert_rule", 1)
    tx.db.execute(
        "INSERT INTO alert_rule (id, events, scope, channel, author, created)"
        " VALUES (?, ?, ?, ?, ?, ?)",
        (rule, events, command.scope, command.channel, command.by, command.at),
    )
    if tags or owners:
        tx.db.execute(
            "UPDATE alert_rule SET tags = ?, owners = ? WHERE id = ?", (tags, owners, rule)
        )
    tx.emit(AlertRulesChanged, at=command.at, keep=False, by=command.by)
    return rule


def remove_rule(tx: RunTransaction, command: RemoveAlertRule) -> str | Refusal:
    """Removes a rule."""
    if tx.db.one("DELETE FROM alert_rule WHERE id = ? RETURNING 1", (command.rule,)) is None:
        return Refusal("not-found", f"there is no rule {command.rule}")
    tx.emit(AlertRulesChanged, at=command.at, keep=False, by=command.by)
    return "removed"


def mute(tx: RunTransaction, command: MuteAlerts) -> int | Refusal:
    """Mutes workflows until a time, or ends that. Also removes entries whose time has passed."""
    tx.db.execute("DELETE FROM alert_mute WHERE until <= ?", (command.at,))
    if command.until <= command.at:
        tx.db.execute("DELETE FROM alert_mute WHERE scope = ?", (command.scope,))
    else:
        others = "SELECT count(*) FROM alert_mute WHERE scope <> ?"
        if tx.db.value(others, (command.scope,)) >= MAX_MUTES:
            text = f"{MAX_MUTES} patterns are muted, which is the limit"
            return Refusal("too-many", text)
        tx.db.execute(
            "INSERT OR REPLACE INTO alert_mute (scope, until, author) VALUES (?, ?, ?)",
            (command.scope, command.until, command.by),
        )
    tx.emit(AlertRulesChanged, at=command.at, keep=False, by=command.by)
    return command.until
