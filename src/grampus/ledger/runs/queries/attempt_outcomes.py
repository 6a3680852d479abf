"""Reads what is known about ended attempts beyond their state: cause, usage, metrics and files."""

from __future__ import annotations

from typing import TypeVar

import msgspec

from grampus.domain.resources.booking import BOOKING_VERSION
from grampus.domain.training.outcome import KeptFiles, Outcome, Summary, Usage
from grampus.ledger.apply_versions import WARNING_VERSION
from grampus.storage.sqlite import Database

T = TypeVar("T")


def read_outcomes(db: Database, run: str, first: int, end: int) -> dict[tuple[int, int], Outcome]:
    """Returns the outcomes by index and attempt, for the indexes from `first` to before `end`."""
    version = db.value("SELECT value FROM meta WHERE key = 'apply_version'")
    if version < BOOKING_VERSION:
        return {}
    rows = db.query(
        "SELECT task, attempt, cause, blamed, usage, summary, files FROM outcome"
        " WHERE run = ? AND task >= ? AND task < ? ORDER BY task, attempt",
        (run, first, end),
    )
    outcomes = {
        (index, attempt): Outcome(
            cause, bool(blamed), decode_part(usage, Usage), decode_part(summary, Summary),
            decode_part(files, KeptFiles),
        )
        for index, attempt, cause, blamed, usage, summary, files in rows
    }  # fmt: skip
    if version >= WARNING_VERSION:
        for index, attempt, image in db.query(
            "SELECT task, attempt, image FROM attempt"
            " WHERE run = ? AND task >= ? AND task < ? AND image != ''",
            (run, first, end),
        ):
            outcome = outcomes.get((index, attempt), Outcome())
            outcomes[index, attempt] = msgspec.structs.replace(outcome, image=image)
    return outcomes


def decode_part(data: bytes | None, kind: type[T]) -> T | None:
    """Decodes a column of `outcome`."""
    return None if data is None else msgspec.msgpack.decode(data, type=kind)
