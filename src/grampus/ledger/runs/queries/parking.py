"""Reads whether the driver of a dynamic run is parked."""

from __future__ import annotations

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.parking import Parked
from grampus.storage.sqlite import Database


def read_parking(db: Database, run: str) -> tuple[Parked, str] | None:
    """Returns how the driver's newest attempt is parked, and why it keeps its process."""
    row = db.one(
        "SELECT state, keeps FROM parked_driver WHERE run = ?1 AND token ="
        " (SELECT token FROM attempt WHERE run = ?1 AND task = ?2 ORDER BY attempt DESC LIMIT 1)",
        (run, DRIVER),
    )
    return None if row is None else (Parked(row[0]), row[1])
