"""Finds the runs that going back undoes, and the versions that take back a whole run."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

import msgspec

from grampus.domain.access.visible import Visible
from grampus.domain.datasets.versions import version_name
from grampus.errors import Refused
from grampus.ledger.datasets.commands import Reversal
from grampus.ledger.datasets.undone_partitions import OWN_VERSIONS, find_own_partitions
from grampus.ledger.runs.dataset_flow.inputs import END, read_levels
from grampus.ledger.runs.dataset_rows import (
    VersionKey,
    has_version,
    latest_key,
    trial_of,
)
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: The version before a run's first write that still counts, for each dataset.
_BEFORE_RUN = f"""{OWN_VERSIONS}
SELECT name, w.parent, min(version) FROM own CROSS JOIN dataset_write w USING (name, version)
WHERE NOT w.is_undone GROUP BY name ORDER BY name
"""
#: A put belongs to a run if one of its tasks has sent it.
_WRITES = """
SELECT w.version, w.parent, iif(w.top = '', v.run, w.top), iif(w.top = '', v.workflow, w.workflow)
FROM dataset_write w LEFT JOIN dataset_version v
ON w.top = '' AND v.name = w.name AND v.trial = '' AND v.version = w.version WHERE w.name = ?
"""
_STILL_WRITTEN = """
SELECT u.run, u.name, min(w.version)
FROM json_each(?) r CROSS JOIN dataset_user u ON u.run = r.value
CROSS JOIN dataset_write w ON w.name = u.name AND w.top = u.run WHERE NOT w.is_undone
GROUP BY u.run, u.name ORDER BY u.run, u.name
"""


class UndoneRun(NamedTuple):
    #: Both are "" if the caller may not see the workflow.
    run: str
    workflow: str
    #: The datasets that keep some of what it wrote.
    remaining: list[str]


class _Write(NamedTuple):
    parent: int
    run: str | None
    workflow: str


def read_reversals(db: Database, run: str) -> list[Reversal]:
    """Returns what takes each dataset back to before a run that isn't a trial or a sub-run."""
    return [
        Reversal(name, latest_key(db, name, "").version, before)
        for name, before, _ in db.query(_BEFORE_RUN, (run,))
    ]


def why_impossible(db: Database, reversal: Reversal) -> str:
    name, before = reversal.name, reversal.to
    if before and not has_version(db, VersionKey(name, "", before)):
        return (
            f"{version_name(name, before)}, the version before the run, is no longer kept. To find"
            f" another one: grampus dataset show {name}"
        )
    return ""


def plan_undo(queries: RunQueries, run: str) -> list[Reversal]:
    """Raises Refused if the run can't be undone."""
    db = queries.database
    with db.transaction():
        if trial_of(db, run):
            raise Refused(f"run {run} belongs to a trial, so it hasn't changed the real datasets")
        if parents := read_levels(db, queries.graph, run, END)[1:]:
            top = parents[-1].run
            raise Refused(f"run {run} is part of run {top}. Run: grampus dataset undo {top}")
        if db.one("SELECT 1 FROM run WHERE id = ? AND ended IS NULL", (run,)):
            text = f"run {run} hasn't ended. Wait for it, or cancel it: grampus run cancel {run}"
            raise Refused(text)
        return read_reversals(db, run)


def find_obstacle(queries: RunQueries, reversals: Iterable[Reversal]) -> str:
    reasons = (why_impossible(queries.database, each) for each in reversals)
    return next(filter(None, reasons), "")


def read_undone_runs(
    queries: RunQueries, reversals: Sequence[Reversal], visible: Visible, of_run: str = ""
) -> list[UndoneRun]:
    """Returns the runs that lose writes, in each dataset's order. The result is the same just
    before and after the datasets go back. `of_run` is the run that is undone, if any."""
    db = queries.database
    workflows, lost = dict[str, str](), set[tuple[str, int]]()
    for name, version, write in _read_lost(db, reversals, of_run):
        lost.add((name, version))
        if write.run:
            workflows[write.run] = write.workflow
    shown = {run: UndoneRun(run, name, []) for run, name in workflows.items() if visible.has(name)}
    for run, name, first in db.query(_STILL_WRITTEN, (msgspec.json.encode([*shown]).decode(),)):
        if (name, first) not in lost and visible.has(name):
            shown[run].remaining.append(name)
    return [shown.get(run, UndoneRun("", "", [])) for run in workflows]


def read_undone_uploads(
    queries: RunQueries, reversals: Sequence[Reversal], of_run: str = ""
) -> list[str]:
    """Returns the undone versions that no run has written, except those that only went back."""
    return [
        version_name(name, version)
        for name, version, write in _read_lost(queries.database, reversals, of_run)
        if not write.run and write.parent == version - 1
    ]


def _read_lost(
    db: Database, reversals: Sequence[Reversal], run: str
) -> Iterator[tuple[str, int, _Write]]:
    partial = find_own_partitions(db, run, reversals)
    for each in reversals:
        writes = {version: _Write(*rest) for version, *rest in db.query(_WRITES, (each.name,))}
        lost = _ancestry(writes, each.latest) - _ancestry(writes, each.to)
        if each.name in partial:
            lost.intersection_update(partial[each.name].versions)
        yield from ((each.name, version, writes[version]) for version in sorted(lost))


def _ancestry(writes: dict[int, _Write], version: int) -> set[int]:
    found = set()
    while version in writes:
        found.add(version)
        version = writes[version].parent
    return found
