"""Limits the undo of a run to the partitions that it has written."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from msgspec.structs import astuple

from grampus.ledger.datasets.commands import Reversal
from grampus.ledger.runs.dataset_flow.replacements import read_replacer
from grampus.ledger.runs.dataset_rows import PUT_THROUGH_API, VersionKey
from grampus.ledger.runs.partition_rows import read_shape
from grampus.storage.sqlite import Database

#: SQL for the versions `own` of the run ?1. That includes its tasks' puts. If it reuses a writer of
#: another run, all of that run's writes count too.
OWN_VERSIONS = f"""
WITH RECURSIVE tops (id) AS (
    SELECT ?1 UNION SELECT top FROM tops CROSS JOIN dataset_left ON run = id
), family (id) AS (
    SELECT id FROM tops UNION SELECT run FROM family CROSS JOIN origin ON owner = id AND owner != ''
), own (name, version) AS (
    SELECT w.name, w.version FROM dataset d
    CROSS JOIN dataset_write w INDEXED BY dataset_write_by_top
    ON w.name = d.name AND w.top IN tops WHERE d.trial = ''
    UNION SELECT name, wrote FROM dataset_use WHERE run IN family AND idx = {PUT_THROUGH_API}
)"""
#: Also those that only have a layer, because a later date hides them.
_WRITTEN_SINCE = """
SELECT part, first FROM dataset_partition INDEXED BY dataset_partition_by_first
WHERE name = ?1 AND line = '' AND first > ?2 AND first <= ?3
UNION SELECT part, version FROM partition_write
WHERE name = ?1 AND line = '' AND version > ?2 AND version <= ?3
"""


class OwnPartitions(NamedTuple):
    parts: Collection[str]
    #: The run's versions, and all since then that have written any of these partitions.
    own: Collection[int]
    versions: Collection[int]


def find_own_partitions(
    db: Database, run: str, reversals: Sequence[Reversal]
) -> dict[str, OwnPartitions]:
    """Returns the datasets of which only some partitions go back.

    There are none if the undo also takes others' writes from a dataset that runs add to. It may be
    a cursor, which has to match the rows."""
    if not run:
        return {}
    written = db.query(f"{OWN_VERSIONS} SELECT name, version FROM own", (run,))
    found = {}
    for name, latest, to in map(astuple, reversals):
        own = {version for each, version in written if each == name and version > to}
        if not own:
            continue
        if (shape := read_shape(db, VersionKey(name, "", latest))) is None:
            is_added_to = read_replacer(db, VersionKey(name, "", min(own))) is None
            if is_added_to and max(own) < latest:
                return {}
        elif shape.since <= to or not to:
            rows = db.query(_WRITTEN_SINCE, (name, to, latest))
            parts = {part for part, version in rows if version in own}
            if any(part not in parts for part, _ in rows):
                versions = own.union(version for part, version in rows if part in parts)
                found[name] = OwnPartitions(parts, own, versions)
    return found
