"""The command that records health conditions. The rules of `ledger.keys.commands` apply here."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.health.tracker import Key, Notice, Record


class RecordConditions(
    Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="record-conditions"
):
    """Changes the list, and raises the alerts of the incidents that this opens or resolves. So
    repeating it raises none. Answer: "recorded"."""

    at: int
    epoch: int
    changed: tuple[Record, ...]
    forgotten: tuple[Key, ...]
    notices: tuple[Notice, ...]
