"""Reads the rows of datasets, for `apply`, the scheduler and queries."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

import msgspec

from grampus.domain.airflow.tasks import limit_claims
from grampus.domain.datasets.claims import writer_claims
from grampus.domain.datasets.options import read_key
from grampus.domain.datasets.versions import Content
from grampus.domain.flow.elements import task_index
from grampus.domain.workflow import PoolClaim
from grampus.ledger.runs.airflow_waits import read_wait
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

#: In place of a task's index: some task of the run has read the version through the API.
THROUGH_API = -1
#: Likewise, if it has added a version on top of that one.
PUT_THROUGH_API = -2
#: In `dataset_use.wrote`: the task has added a draft.
WROTE_DRAFT = 0
#: A *line* is a sequence of versions: "" for the real ones, a trial's ID, or an atomic run's
#: drafts. The name of the latter begins with the line that it publishes to, and this sign.
DRAFT_SIGN = "+"
#: How long the ledger remembers that a blob was released, in ms.
KEEP_RELEASED_MS = 3_600_000
#: An attempt that has ended keeps its rows until the command is over.
_HELD = """
SELECT part, session, n FROM partition_claim c INDEXED BY partition_claim_held
CROSS JOIN attempt a USING (session, n)
WHERE name = ? AND trial = ? AND c.state = 'held' AND a.ended IS NULL
"""
_BY_DATASET = msgspec.json.Decoder(dict[str, tuple[str, ...]])


class VersionKey(NamedTuple):
    name: str
    #: Its line.
    trial: str
    #: 0 stands for a dataset that doesn't exist yet.
    version: int


class Writer(NamedTuple):
    """The attempt that holds a dataset."""

    run: str
    idx: int
    workflow: str
    workflow_version: int
    worker: str
    started: int
    token: int


def trial_of(db: Database, run: str) -> str:
    """Returns the trial whose private versions a run uses, or "" if it uses the real ones."""
    return db.value("SELECT trial FROM trial_run WHERE run = ?", (run,)) or ""


def trial_behind(db: Database, id: str) -> str:
    """Returns the trial that has set a real run or a backfill going, or ""."""
    return db.value("SELECT trial FROM trial_effect WHERE id = ?", (id,)) or ""


def why_read_only(db: Database, run: str, name: str) -> str:
    """Returns why a run may not change a real dataset, or ""."""
    if not (trial := trial_behind(db, run)):
        return ""
    return (
        f"run {run} can't change dataset {name}, because the trial {trial} has caused it to run,"
        " and a trial never changes the real data. To allow it, retry the run yourself:"
        f" grampus run retry {run}"
    )


def is_draft(line: str) -> bool:
    return DRAFT_SIGN in line


def outer_line(line: str) -> str:
    """Returns the line that a trial or a draft has branched from."""
    return line.rpartition(DRAFT_SIGN)[0]


def trial_of_line(line: str) -> str:
    return line.partition(DRAFT_SIGN)[0]


def latest_key(db: Database, name: str, line: str) -> VersionKey:
    """A line shows its outer one until it has a version of its own."""
    sql = "SELECT max(version) FROM dataset_version WHERE name = ? AND trial = ?"
    while not (version := db.value(sql, (name, line))) and line:
        line = outer_line(line)
    return VersionKey(name, line, version or 0)


def find_key(db: Database, name: str, line: str, version: int) -> VersionKey | None:
    """Returns the version that a number means in a line."""
    if has_version(db, key := VersionKey(name, line, version)):
        return key
    return find_key(db, name, outer_line(line), version) if line else None


def has_version(db: Database, key: VersionKey) -> bool:
    sql = "SELECT 1 FROM dataset_version WHERE name = ? AND trial = ? AND version = ?"
    return db.one(sql, key) is not None


def read_content(db: Database, key: VersionKey) -> Content | None:
    row = db.one(
        "SELECT hash, data, size, files, path FROM dataset_version"
        " WHERE name = ? AND trial = ? AND version = ?",
        key,
    )
    return None if row is None else Content(*row)


def read_blobs(db: Database, key: VersionKey) -> list[str]:
    """Returns all blobs that an existing version needs."""
    rows = db.query(
        "SELECT hash FROM dataset_blob WHERE name = ?1 AND trial = ?2 AND first <= ?3"
        " AND (last IS NULL OR last >= ?3) ORDER BY hash",
        key,
    )
    return [hash for (hash,) in rows]


def has_claims(db: Database) -> bool:
    """Returns True if any unfinished task names partitions that it writes."""
    return bool(db.one("SELECT 1 FROM partition_claim LIMIT 1"))


def read_writer(
    db: Database, name: str, trial: str, partitions: Collection[str] | None = None
) -> Writer | None:
    """Returns an attempt that holds the whole dataset or one of `partitions`; by default, any."""
    sql = "SELECT session, n FROM dataset_writer WHERE name = ? AND trial = ?"
    attempt = db.one(sql, (name, trial))
    if attempt is None and has_claims(db):
        wanted = None if partitions is None else set(partitions)
        held = db.query(_HELD, (name, trial))
        attempt = next((key for part, *key in held if wanted is None or part in wanted), None)
    row = attempt and db.one(
        "SELECT a.run, a.task, r.workflow, r.version, s.name, a.started, a.token FROM attempt a"
        " JOIN run r ON r.id = a.run JOIN session s ON s.id = a.session"
        " WHERE a.session = ? AND a.n = ?",
        tuple(attempt),
    )
    return None if row is None else Writer(*row)


def reader_index(graph: Graph, index: int) -> int:
    """Returns the index under which a reader's versions are fixed. The elements of a `map` share
    them, whereas each call of a dynamic run is a task of its own."""
    return index if graph.is_dynamic else task_index(index)


def read_selectors(db: Database, run: str, index: int, name: str) -> tuple[str, ...]:
    """Returns the normal selectors of a task, element or call, or none for a bare name. They are
    known once it is ready. The task of a `map` only has those that don't depend on `item`."""
    sql = "SELECT selectors FROM task_selectors WHERE run = ? AND idx IN (?, ?)"
    for (stored,) in db.query(sql, (run, index, task_index(index))):
        if selectors := _BY_DATASET.decode(stored).get(name):
            return selectors
    return ()


def read_selectors_of_reader(
    db: Database, graph: Graph, run: str, index: int, name: str
) -> tuple[str, ...]:
    """Returns those of a task's `reads` entry. If it also writes the dataset, `read_selectors`
    returns those of its `writes` entry."""
    return read_selectors(db, run, index, read_key(graph.task(index), name))


def read_given(db: Database, run: str, index: int, name: str) -> VersionKey | None:
    """Returns the version that a task was given at its last start."""
    row = db.one(
        "SELECT name, trial, version FROM dataset_use"
        " WHERE run = ? AND idx = ? AND name = ? AND wrote IS NULL",
        (run, index, name),
    )
    return None if row is None else VersionKey(*row)


def scheduler_claims(db: Database, graph: Graph, run: str, index: int) -> tuple[PoolClaim, ...]:
    """Returns what an attempt holds besides its places in pools, and what the scheduler counts like
    them: the limits of an Airflow DAG, and the datasets that it writes whole."""
    if graph.has_datasets and graph.task(index).writes:
        return writer_claims(graph.wholly_written(index), trial_of(db, run))
    if (wait := read_wait(db, graph, run, index)) and wait.phase == "trigger":
        own = limit_claims(graph.workflow.name, run, graph.task(index))
        return own if "limits" in wait.holds else ()
    return graph.run_claims(run, index)
