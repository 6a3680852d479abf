"""Reads the partitions of versions, for `apply`, the scheduler and queries."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from operator import itemgetter
from typing import Any, NamedTuple

import msgspec

from grampus.domain.datasets.options import read_key, uses_of
from grampus.domain.datasets.partition_names import name_ranges, select
from grampus.domain.datasets.partition_states import ABSENT, EXPIRED, Histories, PartitionState
from grampus.domain.datasets.partitions import Partition
from grampus.ledger.runs.dataset_rows import (
    VersionKey,
    latest_key,
    read_given,
    read_selectors,
    reader_index,
)
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

#: More partitions than this are never handled on the event loop.
MANY_PARTITIONS = 100
#: SQL condition for the states `p` that belong to the version ?3.
IN_VERSION = "p.first <= ?3 AND (p.last IS NULL OR p.last >= ?3)"
_STATE = ", ".join(f"p.{column}" for column in PartitionState._fields)
_first = itemgetter(1 + PartitionState._fields.index("first"))
#: The first names on one side of ?4. Both limits keep it cheap enough for the event loop.
_BESIDE = f"""
SELECT part FROM (
    SELECT part, first, last, content FROM dataset_partition
    WHERE name = ?1 AND line = ?2 AND part != '' AND part {{}} ?4 ORDER BY part {{}} LIMIT 2000
) p WHERE {IN_VERSION} AND content > {ABSENT} LIMIT 20
"""


class Shape(NamedTuple):
    """The table `partitioned_version` describes the fields."""

    depth: int
    partitions: int
    since: int


class StoredPartition(NamedTuple):
    name: str
    partition: Partition
    #: The version that wrote it, and when.
    version: int
    at: int


def as_json(value: object) -> str:
    """With `json_each`, one statement handles thousands of rows without the interpreter's lock."""
    return msgspec.json.encode(value).decode()


def read_shape(db: Database, key: VersionKey) -> Shape | None:
    """Returns None if the version doesn't exist, or isn't partitioned."""
    if not key.version:
        return None
    sql = "SELECT depth, count, since FROM partitioned_version"
    row = db.one(f"{sql} WHERE name = ? AND line = ? AND version = ?", key)
    return None if row is None else Shape(*row)


def read_depth(db: Database, key: VersionKey) -> int | None:
    shape = read_shape(db, key)
    return None if shape is None else shape.depth


def read_layers(db: Database, key: VersionKey) -> list[VersionKey]:
    """Returns the versions below a private one, from the lowest, and then that version itself."""
    sql = (
        "SELECT name, base_line, base FROM partition_layer"
        " WHERE name = ? AND line = ? AND version = ? ORDER BY position"
    )
    return [*map(VersionKey._make, db.query(sql, key) if key.trial else ()), key]


def query_states(
    db: Database, columns: str, condition: str, key: VersionKey, selectors: Sequence[str]
) -> list[Any]:
    """Returns the name and `columns` of the states `p` in a line that selectors match. In
    `condition`, ?3 is the number of the version."""
    found = db.value(
        f"SELECT json_group_array(json_array(p.part, {columns})) FROM json_each(?4) r"
        " CROSS JOIN dataset_partition p INDEXED BY sqlite_autoindex_dataset_partition_1"
        " ON p.name = ?1 AND p.line = ?2 AND p.part BETWEEN r.value ->> 0 AND r.value ->> 1"
        f" WHERE {condition}",
        (*key, as_json(name_ranges(selectors))),
    )
    rows: list[Any] = msgspec.json.decode(found)
    if not any("*" in each[:-1] for each in selectors):
        return rows
    names = set(select(selectors, {row[0] for row in rows})[0])
    return [row for row in rows if row[0] in names]


def _read_present(db: Database, key: VersionKey, selectors: Sequence[str]) -> list[Any]:
    rows = {}
    for layer in read_layers(db, key):
        for row in query_states(db, "p.content, p.first, p.at", IN_VERSION, layer, selectors):
            rows[row[0]] = row
    return [row for row in rows.values() if row[1] > ABSENT]


def read_content_ids(
    db: Database, key: VersionKey, selectors: Sequence[str] = ()
) -> dict[str, int]:
    return {name: content for name, content, _, _ in _read_present(db, key, selectors)}


def with_files(db: Database, contents: Mapping[str, int]) -> list[str]:
    """Leaves out the partitions that a writer has replaced with nothing."""
    sql = (
        "SELECT id FROM partition_content"
        " WHERE id IN (SELECT value FROM json_each(?)) AND files = 0"
    )
    empty = {id for (id,) in db.query(sql, (as_json([*contents.values()]),))} if contents else ()
    return [name for name, id in contents.items() if id not in empty]


def read_partitions(
    db: Database, key: VersionKey, selectors: Sequence[str] = ()
) -> list[StoredPartition]:
    """Returns the partitions of a partitioned version that normal selectors match, by name."""
    return with_contents(db, _read_present(db, key, selectors))


def read_names_near(db: Database, key: VersionKey, selectors: Iterable[str]) -> list[str]:
    """Returns a few names of a partitioned version that sort before and after each selector."""
    found = [
        name
        for selector in selectors
        for layer in read_layers(db, key)
        for side in (("<", "DESC"), (">=", "ASC"))
        for (name,) in db.query(_BESIDE.format(*side), (*layer, selector.partition("*")[0]))
    ]
    return list(read_content_ids(db, key, found)) if found else []  # A higher layer may lack some.


def with_contents(db: Database, rows: Collection[Sequence[Any]]) -> list[StoredPartition]:
    """Each row has a name, a content's ID, a version and a time."""
    found = db.query(
        "SELECT id, path, hash, size, files, fingerprint FROM partition_content"
        " WHERE id IN (SELECT value FROM json_each(?))",
        (as_json([row[1] for row in rows]),),
    )
    contents = {id: Partition(*fields) for id, *fields in found}
    by_name = sorted(rows, key=itemgetter(0))
    return [StoredPartition(name, contents[id], *rest) for name, id, *rest in by_name]


def read_given_partitions(
    db: Database, run: str, graph: Graph, index: int, name: str, *, is_write: bool
) -> list[StoredPartition] | None:
    """Returns what a started attempt sees through its `writes` or its `reads`, or None if its
    version isn't a partitioned one."""
    owner = index if name in graph.task(index).writes else reader_index(graph, index)
    key = read_given(db, run, owner, name)
    if key is None or read_shape(db, key) is None:
        return None
    selectors = read_selectors(
        db, run, index, name if is_write else read_key(graph.task(index), name)
    )
    return read_partitions(db, key, selectors)


def names_partitions(graph: Graph, index: int, name: str) -> bool:
    return any(use.partitions for use in uses_of(graph.task(index)) if use.dataset == name)


def read_histories(
    db: Database, key: VersionKey, selectors: Sequence[str], floor: int
) -> Histories:
    """Returns the partitions that have changed between the real versions `floor` and `key`."""
    if (shape := read_shape(db, key)) is None:
        return {}
    condition = (
        f"p.first BETWEEN {shape.since} AND ?3"
        f" AND (p.first > {floor} OR p.last >= {floor} OR p.content = {EXPIRED})"
    )
    found: dict[str, list[PartitionState]] = {}
    for part, *state in sorted(query_states(db, _STATE, condition, key, selectors), key=_first):
        found.setdefault(part, []).append(PartitionState._make(state))
    return {part: states for part, states in found.items() if states[-1].first > floor}


def changed_since(
    db: Database, key: VersionKey, selectors: Sequence[str], line: str | None = None
) -> bool:
    """Returns True if these partitions differ between `key` and the latest version of a line,
    by default the one that `key` is in."""
    latest = latest_key(db, key.name, key.trial if line is None else line)
    if latest == key:
        return False
    if read_shape(db, latest) is None or (key.version and read_shape(db, key) is None):
        return True
    return read_content_ids(db, key, selectors) != read_content_ids(db, latest, selectors)


def find_partition_blobs(db: Database, key: VersionKey, hashes: Iterable[str]) -> set[str]:
    """Returns which of these blobs a partitioned version needs."""
    sql = (
        "SELECT p.part, p.content FROM partition_blob b CROSS JOIN dataset_partition p"
        " INDEXED BY dataset_partition_by_content ON p.content = b.content AND p.content > 0"
        f" WHERE b.hash = ?4 AND p.name = ?1 AND p.line = ?2 AND {IN_VERSION} LIMIT 1"
    )
    layers = read_layers(db, key)
    return {hash for hash in hashes if any(db.one(sql, (*layer, hash)) for layer in layers)}


def find_intact(db: Database, name: str, blob: str) -> tuple[str, int | None] | None:
    """Returns a real partition that needs a blob, and its newest version that doesn't."""
    needing = "SELECT content FROM partition_blob WHERE hash = ?2"
    sql = f"""
    SELECT part, (
        SELECT max(v.version) FROM dataset_partition p CROSS JOIN partitioned_version v
        USING (name, line) WHERE p.name = ?1 AND p.line = '' AND p.part = d.part AND p.content > 0
        AND p.content NOT IN ({needing}) AND v.version BETWEEN p.first AND coalesce(p.last, 1 << 62)
    ) FROM dataset_partition d INDEXED BY dataset_partition_by_content
    WHERE content IN ({needing}) AND content > 0 AND name = ?1 AND line = '' ORDER BY part LIMIT 1
    """
    found: tuple[str, int | None] | None = db.one(sql, (name, blob))
    return found
