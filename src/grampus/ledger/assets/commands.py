"""The commands and the event of assets."""

from __future__ import annotations

from grampus.ledger.commands import Command
from grampus.ledger.runs.events import Event


class OfferAssetEvents(Command, frozen=True, tag="offer-asset-events"):
    """Stores the events that a live attempt publishes if it succeeds."""

    at: int
    run: str
    task: str
    attempt: int
    #: A list of `AssetEvent`, as JSON.
    events: bytes


class PostAssetEvent(Command, frozen=True, tag="post-asset-event"):
    """Publishes an event that comes from no task. Answer: its id."""

    at: int
    prefix: str
    #: The asset's name, for the audit log.
    name: str
    #: An `AssetEvent`, as JSON.
    event: bytes


class AssetUpdated(Event, frozen=True, tag="asset.updated", kw_only=True):
    """Its revision is the id of the asset's event. It is published, but not stored."""
