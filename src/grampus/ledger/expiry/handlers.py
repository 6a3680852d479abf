"""Raises alerts about expiry, and records snapshots and renewals of the authority."""

from __future__ import annotations

from grampus.ledger import meta_rows
from grampus.ledger.alerts.raising import find_channels, write_alert
from grampus.ledger.alerts.subjects import EXPIRY
from grampus.ledger.expiry.commands import (
    PublishAuthority,
    RecordSnapshot,
    ReportExpiry,
    SetSnapshotAge,
)
from grampus.ledger.runs.apply.transaction import RunTransaction

#: How long an alert isn't repeated, in ms. It exceeds the time between two stages of a warning.
NOTICE_MS = 90 * 86_400_000


def report_expiry(tx: RunTransaction, command: ReportExpiry) -> None:
    tx.db.execute("DELETE FROM expiry_notice WHERE at < ?", (command.at - NOTICE_MS,))
    for channel in find_channels(tx, command.at, "worker", ""):
        sql = "INSERT OR IGNORE INTO expiry_notice VALUES (?, ?, ?) RETURNING 1"
        if tx.db.one(sql, (command.key, channel, command.at)):
            write_alert(tx, command.at, channel, "worker", text=command.text, subject=EXPIRY)


def record_snapshot(tx: RunTransaction, command: RecordSnapshot) -> None:
    meta_rows.set_value(tx.db, "last_snapshot", command.at)


def set_snapshot_age(tx: RunTransaction, command: SetSnapshotAge) -> None:
    if not tx.db.value("SELECT value FROM meta WHERE key = 'snapshot_max_age'"):
        meta_rows.set_value(tx.db, "snapshot_rule_since", command.at)
    meta_rows.set_value(tx.db, "snapshot_max_age", command.max_age)


def publish_authority(tx: RunTransaction, command: PublishAuthority) -> None:
    meta_rows.set_value(tx.db, "authority", command.certificate)
