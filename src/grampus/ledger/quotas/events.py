"""The event of the ledger about quotas. It is published, but not stored."""

from __future__ import annotations

from grampus.ledger.runs.events import Event


class QuotaChanged(Event, frozen=True, tag="quota.changed", kw_only=True):
    """A quota was set or deleted."""

    pattern: str
