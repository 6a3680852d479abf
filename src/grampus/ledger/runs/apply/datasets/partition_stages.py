"""Reads the changes that came in pieces, and checks an attempt's."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from grampus.domain.datasets.partition_names import select, takes_all
from grampus.ledger.runs.apply.datasets.dated_partitions import why_needs_tick
from grampus.ledger.runs.apply.datasets.partition_commits import Changes, Commit, why_unfit
from grampus.ledger.runs.apply.datasets.write_refusals import why_lossy
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ReportAttempt
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_rows import latest_key, read_selectors
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import read_shape
from grampus.storage.sqlite import Database

_STAGE = """
SELECT (SELECT json_group_object(part, content) FROM partition_staged WHERE stage = id),
    depth, count FROM partition_stage WHERE name = ? AND key = ?
"""


class Stage(NamedTuple):
    changes: Changes
    #: What an attempt has offered. `expected` is None if none has.
    depth: int = 0
    expected: int | None = None


def attempt_stage(session: int, n: int) -> str:
    return f"attempt {session}.{n}"


def read_stage(db: Database, name: str, key: str) -> Stage:
    row = db.one(_STAGE, (name, key))
    return Stage({}) if row is None else Stage(msgspec.json.decode(row[0]), *row[1:])


def close_stage(db: Database, name: str, key: str) -> None:
    db.execute("UPDATE partition_stage SET key = NULL WHERE name = ? AND key = ?", (name, key))


def why_bad_offer(
    tx: RunTransaction, report: ReportAttempt, run: str, graph: Graph, index: int, name: str
) -> str:
    """Returns why an attempt's changes don't suit the dataset's partitions, or ""."""
    db = tx.db
    stage, line = read_stage(db, name, attempt_stage(report.session, report.n)), line_of(db, run)
    selectors = read_selectors(db, run, index, name)
    if stage.expected is None and not (selectors or read_shape(db, latest_key(db, name, line))):
        return ""
    if stage.expected != len(stage.changes):
        return f"its worker did not report which partitions of dataset {name} it has written"
    named = select(selectors, stage.changes)[0]
    if not takes_all(selectors) and (others := stage.changes.keys() - set(named)):
        return f"it has written {name}/{min(others)}, which isn't in its `writes`"
    commit = Commit(name, line, stage.depth, stage.changes)
    why = why_unfit(db, commit) or why_needs_tick(tx, run, index, commit)
    return why or why_lossy(tx, report.at, run, graph, index, commit)


def take_offer(db: Database, report: ReportAttempt, name: str, line: str) -> Commit | None:
    """Returns None if the dataset isn't partitioned."""
    key = attempt_stage(report.session, report.n)
    if (stage := read_stage(db, name, key)).expected is None:
        return None
    close_stage(db, name, key)
    return Commit(name, line, stage.depth, stage.changes)
