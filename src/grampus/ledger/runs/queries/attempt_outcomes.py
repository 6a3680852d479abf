"""Reads what is known about ended attempts beyond their state: cause, usage, metrics and files."""

from __future__ import annotations

from typing import TypeVar

import msgspec

from grampus.domain.flow.elements import element_index, element_number
from grampus.domain.process_use import ProcessUse
from grampus.domain.training.outcome import KeptFiles, Outcome, Summary, Transfers, Usage
from grampus.storage.sqlite import Database

T = TypeVar("T")


def read_outcomes(db: Database, run: str, first: int, end: int) -> dict[tuple[int, int], Outcome]:
    """Returns the outcomes by index and attempt, for the indexes from `first` to before `end`."""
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
    for index, attempt, image, cache, source, startup, cold_reason, process, moved in db.query(
        "SELECT task, attempt, image, cache, cached_from, startup, cold_reason, process, transfers"
        " FROM attempt WHERE run = ? AND task >= ? AND task < ?"
        " AND (image != '' OR cache != '' OR startup OR coalesce(process, transfers) IS NOT NULL)",
        (run, first, end),
    ):
        outcome = outcomes.get((index, attempt), Outcome())
        outcomes[index, attempt] = msgspec.structs.replace(
            outcome, image=image, cache=cache, cached_from=source, startup=startup,
            cold_reason=cold_reason, process=decode_part(process, ProcessUse),
            transfers=decode_part(moved, Transfers),
        )  # fmt: skip
    return outcomes


def explain_cache(db: Database, run: str, index: int) -> str:
    """Returns why a task or element with `cache`, which has succeeded, was a hit or a miss."""
    sql = "SELECT cache FROM attempt WHERE run = ? AND task = ? ORDER BY attempt DESC LIMIT 1"
    return str(db.value(sql, (run, index)) or "")


def explain_cached_map(db: Database, run: str, index: int) -> str:
    """Returns how many elements of a `map` were hits, and why the first of the others wasn't."""
    total, hits, missed = db.one(
        "SELECT count(*), sum(cached_from != ''), min(CASE cached_from WHEN '' THEN task END)"
        " FROM element e JOIN attempt a ON a.run = e.run AND a.task = e.idx"
        " AND a.attempt = e.attempt WHERE e.run = ? AND e.idx >= ? AND e.idx < ?",
        (run, element_index(index, 0), element_index(index + 1, 0)),
    )
    text = f"{hits:,} of {total:,} cached" if total else ""
    if missed is not None and (why := explain_cache(db, run, missed)):
        text += f"; element {element_number(missed)} {why}"
    return text


def decode_part(data: bytes | None, kind: type[T]) -> T | None:
    """Decodes a column of `outcome`."""
    return None if data is None else msgspec.msgpack.decode(data, type=kind)
