"""The command for homes. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

from grampus.ledger.commands import Command


class PlaceHome(Command, frozen=True, tag="place-home"):
    """Starts an empty home on a disk, for a run that waits for it. Answer: "placed".

    Compare-and-set: refused unless `number` is the next one."""

    name: str
    number: int
    disk: str
    worker: str
    is_local: bool
    run: str
