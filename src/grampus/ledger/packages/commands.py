"""The commands that pin and refresh packages."""

from __future__ import annotations

from grampus.domain.definition.pins import Pins
from grampus.ledger.commands import Command


class RecordPins(Command, frozen=True, tag="record-pins"):
    """Records a worker's resolution, unless another one was first. See `protocol.PinPackages`."""

    at: int
    worker: str
    run: str
    index: int
    requirements: str
    platform: str
    model: str
    pins: Pins


class RefreshPackages(Command, frozen=True, tag="refresh-packages"):
    """Makes later runs resolve their packages again. Answers True if it restarts a service."""

    at: int
    workflow: str
    by: str
