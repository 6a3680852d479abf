"""The data that a run has read: versions of datasets, and inputs of other kinds.

An input is a row of `run_read`, with the source `INPUT`, and the `SourceInput` as JSON for a task.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

import msgspec

from grampus.domain.datasets.versions import version_name
from grampus.domain.lineage import MAX_INPUT_TEXT, MAX_RUNS, MAX_TASKS, SourceInput
from grampus.ledger.datasets.queries import UseView, read_trial, read_uses
from grampus.ledger.lineage.commands import RecordRead
from grampus.ledger.lineage.handlers import MAX_READS
from grampus.ledger.runs.queries.queries import RunQueries

INPUT = "(input)"
#: How often a version can lead to an earlier one that it is a copy of.
_MAX_COPIES = 10
_VERSION = (
    "SELECT run, task, restored FROM dataset_version WHERE name = ? AND trial IN ('', ?)"
    " AND version = ? ORDER BY trial DESC LIMIT 1"
)
_WRITER_OF_EXPIRED = (
    "SELECT run FROM dataset_use WHERE name = ? AND trial = '' AND wrote = ?"
    " AND run NOT IN (SELECT run FROM trial_run)"
)


def record_input(queries: RunQueries, now: int, run: str, new: SourceInput) -> RecordRead | None:
    """Returns the command that records an input, unless that would add nothing. It takes one more
    of each kind than a lineage shows, so that the lineage can tell that there are more."""
    if not is_new_input(queries, run, new):
        return None
    return RecordRead(now, run, INPUT, msgspec.json.encode(new).decode())


def is_new_input(queries: RunQueries, run: str, new: SourceInput) -> bool:
    if count_reads(queries, run) >= MAX_READS:
        return False
    if not queries.database.one("SELECT 1 FROM run WHERE id = ?", (run,)):
        return False  # The credential of a notebook's kernel names no run.
    known = [each for each in _recorded(queries, run) if each.kind == new.kind]
    return len(known) <= MAX_TASKS and not any(each.covers(new) for each in known)


def count_reads(queries: RunQueries, run: str) -> int:
    return int(queries.database.value("SELECT count(*) FROM run_read WHERE run = ?", (run,)))


def read_inputs(queries: RunQueries, run: str) -> list[SourceInput]:
    """Returns the inputs of a run, without those that lie in another one."""
    found = _recorded(queries, run)
    return [each for each in found if not any(o is not each and o.covers(each) for o in found)]


def _recorded(queries: RunQueries, run: str) -> list[SourceInput]:
    sql = "SELECT task FROM run_read WHERE run = ? AND source = ? ORDER BY task"
    rows = queries.database.query(sql, (run, INPUT))
    return [msgspec.json.decode(text, type=SourceInput) for (text,) in rows]


class DatasetUses:
    """What some tasks of a run have done with datasets."""

    def __init__(self, queries: RunQueries, run: str, tasks: Collection[str], trainer: str) -> None:
        """`tasks` names tasks, or the calls of a dynamic run.

        `trainer` is the task or element that has made the model, or "". The base of another
        writer counts as read only if these tasks left the dataset unchanged. Otherwise each nightly
        load would lead to the one before, and keep its version."""
        self._queries, self._run, self._trial = queries, run, read_trial(queries, run)
        uses = [
            use
            for use in read_uses(queries, run, limit=-1)
            if not use.task or use.task in tasks or use.task.partition(".")[0] in tasks
        ]
        self._wrote = [(use, use.wrote) for use in uses if use.wrote]
        uses = [use for use in uses if use.task or not use.writes]  # A put reads nothing.
        changed = {use.name for use in uses if use.wrote is not None}
        own = [use for use in uses if trainer and use.task == trainer]
        others = [use for use in uses if not (use.writes and use.name in changed)]
        # The trainer's versions come first, so that no limit leaves them out.
        read = {(u.name, u.trial, u.version, u.partitions): u for u in own + others if u.version}
        self._read = list(read.values())

    def read(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(_name_of_read(use) + _partitions(use) for use in self._read))

    def wrote(self) -> tuple[str, ...]:
        return tuple(
            _name(use.name, version, self._trial) + _partitions(use) for use, version in self._wrote
        )

    def writers(self) -> Iterator[tuple[str, str]]:
        """Yields the run and the task that wrote each version that was read. The task is "" if the
        ledger no longer knows it."""
        from grampus.ledger.lineage.partitions import read_source_versions

        for use in self._read[:MAX_TASKS]:
            # One more than a lineage takes, so that it can tell that there are more.
            for version in read_source_versions(self._queries, self._run, use)[: MAX_RUNS + 1]:
                if writer := self._writer(use, version):
                    yield writer

    def _writer(self, use: UseView, version: int) -> tuple[str, str] | None:
        if use.is_draft:
            return use.trial, ""
        db = self._queries.database
        for _ in range(_MAX_COPIES):
            if (row := db.one(_VERSION, (use.name, use.trial, version))) is None:
                run = None if use.trial else db.value(_WRITER_OF_EXPIRED, (use.name, version))
                return (run, "") if run else None
            run, task, version = row
            if not version:
                return (run, task) if run else None
        return None


def _name_of_read(use: UseView) -> str:
    if use.is_draft:
        return f"{version_name(use.name, use.version)} (draft)"
    return _name(use.name, use.version, use.trial)


def _partitions(use: UseView) -> str:
    if not use.partitions:
        return ""
    first, more = use.partitions[0][:MAX_INPUT_TEXT], use.partition_count - 1
    return f"/{first}" + (f" and {more:,} more" if more else "")


def _name(dataset: str, version: int, trial: str) -> str:
    return version_name(dataset, version) + (" (trial)" if trial else "")
