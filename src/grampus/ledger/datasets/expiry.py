"""Finds the versions that have expired. The leader asks first, and `apply` asks again."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import msgspec

from grampus.domain.datasets.expiry import KEPT_VERSIONS, Dated, find_expired, find_expired_records
from grampus.domain.datasets.records import SUFFIX, is_records
from grampus.ledger.datasets.commands import ExpireVersions, SweepPartitions
from grampus.ledger.datasets.expected import read_expected
from grampus.ledger.datasets.history import read_undo_points
from grampus.ledger.datasets.partition_sweep import needs_sweep
from grampus.ledger.runs.dataset_flow.ordering import FindGraph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: A writer needs its base only until it has added a version. Otherwise a `map` of writers would
#: keep one version for each element.
_OF_UNFINISHED_RUNS = """
SELECT v.version FROM dataset_version v WHERE v.name = ?1 AND v.trial = ?2 AND EXISTS (
    SELECT 1 FROM dataset_use u JOIN run r ON r.id = u.run WHERE u.name = ?1 AND u.trial = ?2
    AND u.version = v.version AND u.wrote IS NULL AND r.ended IS NULL
)
"""
#: The runs in the lineage of models that have an alias or are being served.
_OF_MODELS = """
SELECT l.data FROM (
    SELECT model, version FROM model_alias UNION SELECT model, version FROM served
    WHERE ended IS NULL
) m JOIN lineage_run l ON l.model = m.model AND l.version = m.version
WHERE instr(CAST(l.data AS TEXT), '"' || ? || '@')
"""


def read_expired(
    db: Database, find_graph: FindGraph, name: str, trial: str, now: int, *, early: bool = False
) -> list[int]:
    """Returns the versions of a dataset that can be deleted, the oldest first. With `early`, that
    includes those which are only kept for undoing runs."""
    rows = db.query(
        "SELECT version, at, keep FROM dataset_version WHERE name = ? AND trial = ?"
        " ORDER BY version",
        (name, trial),
    )
    versions = [Dated(*row) for row in rows]
    find = find_expired_records if is_records(name) else find_expired
    if not find(versions, (), now):
        return []
    in_use = {version for (version,) in db.query(_OF_UNFINISHED_RUNS, (name, trial))}
    if not trial:
        in_use.update(_used_by_models(db, name))
    if not is_records(name):
        in_use |= read_expected(db, find_graph, name, trial, now)
        if not (trial or early):
            in_use |= read_undo_points(db, name)
    return find(versions, in_use, now)


def _used_by_models(db: Database, name: str) -> Iterator[int]:
    """Yields what each of those runs has read, and the last version that it has written."""
    for (data,) in db.query(_OF_MODELS, (name,)):
        run = msgspec.json.decode(data)
        yield from _numbers(name, run.get("datasets", ()))
        yield from _numbers(name, run.get("wrote", ()))[-1:]


def _numbers(name: str, versions: Iterable[str]) -> list[int]:
    """Reads names such as shop@41 or shop@41/day=5, and skips trials and other datasets."""
    rests = (each.removeprefix(f"{name}@").partition("/")[0] for each in versions)
    return sorted(int(rest) for rest in rests if rest.isdecimal())


def next_sweep(queries: RunQueries, now: int) -> SweepPartitions | None:
    return SweepPartitions(now) if needs_sweep(queries.database, now) else None


def next_expiries(queries: RunQueries, now: int) -> list[ExpireVersions | SweepPartitions]:
    """Returns a command for each dataset that has expired versions, once the partitions of the
    deleted ones have been swept."""
    db = queries.database
    if sweep := next_sweep(queries, now):
        return [sweep]
    sql = (
        "SELECT name, trial FROM dataset_version GROUP BY name, trial"
        " HAVING count(*) > ? OR name GLOB ?"
    )
    return [
        ExpireVersions(now, name, trial)
        for name, trial in db.query(sql, (KEPT_VERSIONS, f"*{SUFFIX}"))
        if read_expired(db, queries.graph, name, trial, now)
    ]
