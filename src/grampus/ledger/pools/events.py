"""The event of the ledger about pools. It is published, but not stored."""

from __future__ import annotations

from msgspec import UNSET, UnsetType

from grampus.ledger.runs.events import Event


class PoolChanged(Event, frozen=True, tag="pool.changed", kw_only=True):
    """The number of places of a pool has changed; None if the pool was deleted."""

    pool: str
    places: int | None
    by: str
    #: Its new rate, or "" for none. Unset if that stays.
    rate: str | UnsetType = UNSET
