"""The command that records health conditions. The rules of `ledger.keys.commands` apply here."""

from __future__ import annotations

from grampus.domain.health.tracker import Key, Notice, Record
from grampus.ledger.commands import Command


class RecordConditions(Command, frozen=True, tag="record-conditions"):
    """Changes the list, and raises the alerts of the incidents that this opens or resolves. So
    repeating it raises none. Answer: "recorded"."""

    at: int
    epoch: int
    changed: tuple[Record, ...]
    forgotten: tuple[Key, ...]
    notices: tuple[Notice, ...]
