"""Reads when tokens expire, and when the next snapshot is due."""

from __future__ import annotations

from typing import Any

from grampus.domain.cluster.expiry import Expiring, SnapshotRule
from grampus.ledger.alerts.queries import list_mutes, list_rules
from grampus.ledger.runs.queries.queries import RunQueries


def list_expiring_tokens(queries: RunQueries, now: int) -> list[Expiring]:
    """Returns the valid tokens that programs depend on: API tokens and reusable join tokens."""
    db, found = queries.database, list[Expiring]()
    found += (
        Expiring("token", f"{person}/{label}", created, expires, id)
        for id, person, label, created, expires in db.query(
            "SELECT id, person, label, created, expires FROM api_token"
            " WHERE kind = 'token' AND ended IS NULL AND expires > ?",
            (now,),
        )
    )
    found += (
        Expiring("join-token", id, created, expires, id)
        for id, created, expires in db.query(
            "SELECT id, created, expires FROM join_token WHERE reusable AND expires > ?", (now,)
        )
    )
    return found


def read_snapshot_rule(queries: RunQueries) -> SnapshotRule:
    return SnapshotRule(
        last=_meta(queries, "last_snapshot"),
        max_age=_meta(queries, "snapshot_max_age") or 0,
        since=_meta(queries, "snapshot_rule_since") or 0,
    )


def read_authority(queries: RunQueries) -> bytes:
    """Returns the certificate of the newest `cluster renew-ca`, or b""."""
    return bytes(_meta(queries, "authority") or b"")


def has_unreported(queries: RunQueries, key: str, now: int) -> bool:
    """Returns True if `ReportExpiry` with this key would raise an alert."""
    if any(mute.scope == "*" for mute in list_mutes(queries, now)):
        return False
    told = queries.database.query("SELECT channel FROM expiry_notice WHERE key = ?", (key,))
    channels = {rule.channel for rule in list_rules(queries) if "worker" in rule.events}
    return bool(channels - {channel for (channel,) in told})


def _meta(queries: RunQueries, key: str) -> Any:
    return queries.database.value("SELECT value FROM meta WHERE key = ?", (key,))
