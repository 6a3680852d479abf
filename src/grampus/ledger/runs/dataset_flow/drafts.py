"""Reads the drafts of atomic runs, and whether they can still be published."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from grampus.ledger.runs.dataset_flow.turns import other_holders
from grampus.ledger.runs.dataset_rows import (
    VersionKey,
    latest_key,
    outer_line,
    read_writer,
    trial_of,
    trial_of_line,
)
from grampus.storage.sqlite import Database

#: Drafts that a retry has replaced belong to a name such as `RUN@1`, for the round that wrote them.
#: It takes the run's place in `atomic_run` and `dataset_draft`, and after `--run`.
ROUND_SIGN = "@"
#: SQL for the drafts `d` that no run is working on, each with its run `r`.
IDLE_DRAFTS = f"""dataset_draft d CROSS JOIN run r
ON r.id = substr(d.run, 1, instr(d.run || '{ROUND_SIGN}', '{ROUND_SIGN}') - 1)
AND (r.ended IS NOT NULL OR r.id != d.run)"""
_NEAREST = """
WITH RECURSIVE above (id, depth) AS (
    SELECT ?, 0 UNION ALL SELECT owner, depth + 1 FROM above CROSS JOIN origin ON run = id
)
SELECT run, line FROM above CROSS JOIN atomic_run ON run = id WHERE depth >= ?
ORDER BY depth LIMIT 1
"""


class AtomicRun(NamedTuple):
    run: str
    line: str


class Draft(NamedTuple):
    line: str
    base: VersionKey


def find_atomic(db: Database, run: str, *, above: bool = False) -> AtomicRun | None:
    """Returns the atomic run that has yet to publish what `run` writes. With `above`, only its
    parents count."""
    row = db.one(_NEAREST, (run, above)) if run else None
    return None if row is None else AtomicRun(*row)


def is_unpublished(db: Database, run: str) -> bool:
    """Returns True for an atomic run that hasn't succeeded. No wait may pass for its tasks."""
    sql = "SELECT 1 FROM atomic_run WHERE run = ?"
    return db.one(sql, (run,)) is not None


def line_of(db: Database, run: str, *, above: bool = False) -> str:
    """Returns the line that a run writes to, or with `above`, that it publishes to."""
    atomic = find_atomic(db, run, above=above)
    return trial_of(db, run) if atomic is None else atomic.line


def read_drafts(db: Database, run: str) -> list[Draft]:
    sql = "SELECT line, name, base_trial, base FROM dataset_draft WHERE run = ? ORDER BY name"
    return [Draft(line, VersionKey(*base)) for line, *base in db.query(sql, (run,))]


def read_replaced_rounds(db: Database, run: str) -> list[str]:
    """Returns the names of a run's rounds whose drafts are still kept, the oldest first."""
    sql = "SELECT run FROM atomic_run WHERE run > ? AND run < ? ORDER BY length(run), run"
    prefix = run + ROUND_SIGN
    return [name for (name,) in db.query(sql, (prefix, f"{prefix}~"))]


def find_conflict(db: Database, run: str, needed: Iterable[str] = ()) -> str:
    """Returns why a run can't go on with its drafts, or "". `needed` are further datasets that
    have to be free."""
    drafts = read_drafts(db, run)
    for line, base in drafts:
        latest = latest_key(db, base.name, outer_line(line))
        # A trial takes no real turn, so the real data can move on without it.
        if latest != base and (latest.trial or not trial_of_line(line)):
            return f"dataset {base.name} has changed since the run wrote its draft"
    for name in sorted({*needed, *(each.base.name for each in drafts)}):
        if other_holders(db, run, name) or read_writer(db, name, trial_of(db, run)):
            return f"another run is writing dataset {name}"
    return ""
