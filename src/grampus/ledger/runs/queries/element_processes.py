"""Sums up how the elements of a `map`, or the calls of a task, have shared their processes."""

from __future__ import annotations

import msgspec

from grampus.domain.flow.elements import element_index
from grampus.domain.process_use import ProcessUse, summarize
from grampus.storage.sqlite import Database

#: How many attempts are looked at.
_MAX_ATTEMPTS = 1_000
_RECORD = msgspec.msgpack.Decoder(ProcessUse)


def read_sharing(db: Database, run: str, index: int) -> tuple[str, ...]:
    """Only for a task with `reuse: run`, which no schema before 13 has."""
    rows = db.query(
        "SELECT process FROM attempt WHERE run = ? AND task >= ? AND task < ?"
        " ORDER BY task, attempt LIMIT ?",
        (run, element_index(index, 0), element_index(index + 1, 0), _MAX_ATTEMPTS + 1),
    )
    records = [_RECORD.decode(data) for (data,) in rows[:_MAX_ATTEMPTS] if data is not None]
    return summarize(records, is_partial=len(rows) > _MAX_ATTEMPTS)
