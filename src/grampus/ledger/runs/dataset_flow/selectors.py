"""Reads the partitions that tasks name. Needs apply version 13."""

from __future__ import annotations

import msgspec

from grampus.domain.flow.elements import task_index
from grampus.storage.sqlite import Database

_BY_DATASET = msgspec.json.Decoder(dict[str, tuple[str, ...]])


def read_selectors(db: Database, run: str, index: int, name: str) -> tuple[str, ...]:
    """Returns the normal selectors of a task, element or call, or none for a bare name. They are
    known once it is ready. The task of a `map` only has those that don't depend on `item`."""
    sql = "SELECT selectors FROM task_selectors WHERE run = ? AND idx IN (?, ?)"
    for (stored,) in db.query(sql, (run, index, task_index(index))):
        if selectors := _BY_DATASET.decode(stored).get(name):
            return selectors
    return ()
