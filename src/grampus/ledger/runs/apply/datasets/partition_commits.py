"""Adds the versions of partitioned datasets.

A commit only touches the rows of its own partitions. Their blobs were recorded before, in pieces.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

import msgspec

from grampus.domain.datasets.partition_names import LOOSE, MAX_PARTITIONS, depth_of, have_other_keys
from grampus.domain.datasets.partition_states import ABSENT
from grampus.domain.datasets.partitions import DATA_BYTES
from grampus.domain.datasets.versions import Content
from grampus.ids import content_hash
from grampus.ledger.runs.apply.datasets.named_partitions import outdate_naming_dates
from grampus.ledger.runs.apply.datasets.partition_links import (
    outdate_all_readers,
    update_undone_partitions,
)
from grampus.ledger.runs.apply.datasets.stack_rows import cover_stacks, take_stacks_back
from grampus.ledger.runs.apply.datasets.versions import (
    Source,
    add_version,
    forget_ticks,
    insert_version,
)
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.writes import has_date
from grampus.ledger.runs.dataset_rows import (
    VersionKey,
    latest_key,
    read_blobs,
    read_content,
    trial_of_line,
)
from grampus.ledger.runs.partition_rows import (
    IN_VERSION,
    MANY_PARTITIONS,
    Shape,
    as_json,
    query_states,
    read_content_ids,
    read_layers,
    read_shape,
)
from grampus.storage.sqlite import Database

#: The ID of each partition's new content, or ABSENT.
Changes = Mapping[str, int]

_BEFORE = f"""
SELECT json_group_object(p.part, p.content)
FROM json_each(?4) j CROSS JOIN dataset_partition p INDEXED BY sqlite_autoindex_dataset_partition_1
ON p.name = ?1 AND p.line = ?2 AND p.part = j.value WHERE {IN_VERSION}
"""
_CONTENTS = """
SELECT json_group_object(
    id, json_array(hash || path, hex(substr(fingerprint, 1, ?2)), size, files)
)
FROM partition_content WHERE id IN (SELECT value FROM json_each(?1))
"""
_NEWEST_NAME = """
SELECT part FROM dataset_partition INDEXED BY dataset_partition_by_first
WHERE name = ? AND line = '' AND last IS NULL AND content > 0 AND part != ''
ORDER BY first DESC, part DESC LIMIT 1
"""
_CLOSE = """
UPDATE dataset_partition SET last = ?3 - 1
WHERE name = ?1 AND line = ?2 AND part IN (SELECT value FROM json_each(?4)) AND last IS NULL
"""
_INSERT = """
INSERT INTO dataset_partition
SELECT ?1, ?2, key, ?3, NULL, value, ?5, ?6, ?7, ?8, ?9, ?10, ?3, NULL FROM json_each(?4)
"""
_INHERIT_ORIGINS = """
UPDATE dataset_partition AS n INDEXED BY dataset_partition_by_first SET origin = (
    SELECT min(origin) FROM dataset_partition INDEXED BY dataset_partition_by_content
    WHERE content = n.content AND content > 0 AND line = ''
) WHERE name = ? AND line = '' AND first = ? AND content > 0
"""


class _Files(msgspec.Struct, array_like=True, gc=False):
    identity: str = ""
    fingerprint: str | None = None
    size: int = 0
    files: int = 0


class _Difference(msgspec.Struct, gc=False):
    part: str
    content: int
    old: _Files
    new: _Files


class Commit(NamedTuple):
    name: str
    line: str
    depth: int
    changes: Changes
    #: The atomic run whose draft it was.
    publisher: str = ""
    #: It only changes how the data is stored.
    converts: bool = False
    #: It takes these partitions back to an earlier version.
    goes_back: bool = False
    #: As for `add_version`.
    is_undo: bool = False
    is_forced: bool = False
    #: With `goes_back`, the version that it goes back to.
    to: int = 0
    #: Its caller stores the layers of the partitions. Otherwise it is a write without a date.
    has_layers: bool = False


def why_unfit(db: Database, commit: Commit) -> str:
    """Returns why the changes don't fit the latest version, or ""."""
    name, base = commit.name, latest_key(db, commit.name, commit.line)
    shape = read_shape(db, base)
    if shape is None and base.version and not commit.converts:
        return describe_unpartitioned(name)
    shape = shape or Shape(0, 0, 0)
    depth = shape.depth or commit.depth
    for part in commit.changes:
        if part != LOOSE and depth_of(part) != depth:
            levels = "1 level" if depth == 1 else f"{depth} levels"
            return f"the partitions of dataset {name} have {levels} of folders, unlike {part}"
    if shape.partitions + len(commit.changes) > MAX_PARTITIONS:
        before = _read_before(db, base, commit.changes)
        if (count := shape.partitions + _count_added(before, commit.changes)) > MAX_PARTITIONS:
            return (
                f"dataset {name} would have {count:,} partitions, and the limit is"
                f" {MAX_PARTITIONS:,}. Use larger ones, or drop some: grampus dataset delete"
                f" {name}/PARTITION"
            )
    may_differ = commit.converts or commit.goes_back
    return "" if may_differ else _describe_other_keys(db, base, commit.changes)


def _describe_other_keys(db: Database, base: VersionKey, changes: Changes) -> str:
    """Readers of `day=*` would pass over a mistyped `dya=5`."""
    present = db.value(_NEWEST_NAME, (base.name,))
    if not present or changes.get(present) == ABSENT or not _read_before(db, base, {present: 0}):
        present = max((part for part, id in changes.items() if id != ABSENT), default=LOOSE)
    odd = {x: id for x, id in changes.items() if id != ABSENT and have_other_keys(x, present)}
    if not odd or not (new := odd.keys() - _read_before(db, base, odd).keys()):
        return ""
    return (
        f"dataset {base.name} has partitions such as {present}, but {min(new)} has other keys."
        " Correct its name, or write it to another dataset"
    )


def describe_unpartitioned(name: str) -> str:
    return f"dataset {name} isn't partitioned. To change that: grampus dataset convert {name}"


def _read_before(db: Database, base: VersionKey, changes: Changes) -> dict[str, int]:
    """Returns the ID of the content of each partition that exists."""
    found, names = {}, as_json(list(changes))
    for layer in read_layers(db, base):
        found.update(msgspec.json.decode(db.value(_BEFORE, (*layer, names))))
    return {part: id for part, id in found.items() if id != ABSENT}


def _count_added(before: Mapping[str, object], changes: Changes) -> int:
    return sum((id != ABSENT) - (part in before) for part, id in changes.items() if part != LOOSE)


def _compare(db: Database, before: Changes, changes: Changes) -> list[_Difference]:
    ids = as_json([*changes.values(), *before.values()])
    contents = msgspec.json.decode(db.value(_CONTENTS, (ids, DATA_BYTES)), type=dict[int, _Files])
    contents[ABSENT] = _Files()
    differences = []
    for part, id in changes.items():
        old = before.get(part, ABSENT)
        if contents[old].identity != contents[id].identity:
            differences.append(_Difference(part, id, contents[old], contents[id]))
    return differences


def find_overwritten(db: Database, commit: Commit, parts: Iterable[str]) -> list[str]:
    """Returns those of a commit's partitions that exist, and would get other data or none."""
    changes = {part: commit.changes[part] for part in parts}
    before = _read_before(db, latest_key(db, commit.name, commit.line), changes)
    return [
        each.part
        for each in _compare(db, before, changes)
        if each.part in before and each.old.fingerprint != each.new.fingerprint
    ]


def add_partitions(tx: RunTransaction, commit: Commit, source: Source) -> int | None:
    """Like `add_version`. An unpartitioned version below it counts as empty."""
    db, base = tx.db, latest_key(tx.db, commit.name, commit.line)
    forget_ticks(tx, trial_of_line(commit.line))
    shape, before = read_shape(db, base), _read_before(db, base, commit.changes)
    differences = _compare(db, before, commit.changes)
    if shape and not differences and not (commit.is_undo or commit.is_forced):
        return None
    totals = (shape and read_content(db, base)) or Content("", None, 0, 0)
    content = Content(
        content_hash(f"{commit.name} {totals.hash} {tx.index} {source.at}".encode()),
        None,
        totals.size + sum(each.new.size - each.old.size for each in differences),
        totals.files + sum(each.new.files - each.old.files for each in differences),
    )
    key = insert_version(tx, base, commit.line, content, source, commit.publisher, commit.is_undo)
    if shape is None:
        sql = "UPDATE dataset_blob SET last = ?3 - 1 WHERE name = ?1 AND trial = ?2"
        db.execute(f"{sql} AND last IS NULL", key)
    elif key.trial:
        add_layers(db, key, base)
    depth, count, since = shape or (0, 0, key.version)
    if commit.goes_back or not depth:
        depth = commit.depth
    count += _count_added(before, commit.changes)
    if count > MANY_PARTITIONS:
        tx.batch.large_tables.add(key.name)
    row = *key, depth, count, since
    db.execute("INSERT INTO partitioned_version VALUES (?, ?, ?, ?, ?, ?)", row)
    _add_states(tx, source.at, key, commit, differences)
    if commit.goes_back and not key.trial:
        db.execute(_INHERIT_ORIGINS, (key.name, key.version))
        update_undone_partitions(tx, key, is_whole=bool(source.restored) or commit.is_undo)
    if not commit.has_layers:
        if commit.goes_back and not key.trial:
            is_whole = bool(source.restored) or commit.is_undo
            take_stacks_back(tx, source.at, key, commit.changes, commit.to, is_whole=is_whole)
        else:
            cover_stacks(tx, source.at, key, commit.changes)
    return key.version


def add_layers(db: Database, key: VersionKey, base: VersionKey) -> None:
    below = [each for each in read_layers(db, base) if each.trial != key.trial]
    rows = [(*key, position, each.trial, each.version) for position, each in enumerate(below)]
    db.executemany("INSERT INTO partition_layer VALUES (?, ?, ?, ?, ?, ?)", rows)


def _add_states(
    tx: RunTransaction, at: int, key: VersionKey, commit: Commit, differences: list[_Difference]
) -> None:
    db, sql = tx.db, "SELECT workflow, top, tick FROM dataset_write WHERE name = ? AND version = ?"
    workflow, top, tick = ("", "", 0) if key.trial else db.one(sql, (key.name, key.version))
    is_dated = has_date(db, top)
    by_outdating: dict[bool, dict[str, int]] = {}
    for each in differences:
        by_outdating.setdefault(_is_change(commit, each, top), {})[each.part] = each.content
    db.execute(_CLOSE, (*key, as_json([each.part for each in differences])))
    for outdates, ids in by_outdating.items():
        state = at, workflow, top, tick if is_dated else None, is_dated, outdates
        db.execute(_INSERT, (*key, as_json(ids), *state))
    if not key.trial and True in by_outdating:
        outdate_naming_dates(tx, key.name, list(by_outdating[True]), top)


def _is_change(commit: Commit, change: _Difference, top: str) -> bool:
    """Returns True for other bytes, and a new or emptied partition. Only a run empties one."""
    if change.part == LOOSE or commit.converts:
        return False
    if change.content == ABSENT:
        return commit.goes_back or top != ""
    return change.old.fingerprint != change.new.fingerprint


def plan_going_back(
    db: Database, line: str, to: VersionKey, selectors: Sequence[str] = ()
) -> Commit:
    """`to` is a partitioned version, or 0 for no files."""
    present = read_content_ids(db, latest_key(db, to.name, line), selectors)
    wanted = dict.fromkeys(present, ABSENT) | read_content_ids(db, to, selectors)
    changes = {part: id for part, id in wanted.items() if present.get(part) != id}
    shape = read_shape(db, to)
    return Commit(
        to.name, line, shape.depth if shape else 0, changes, goes_back=True, to=to.version
    )


def go_back(
    tx: RunTransaction, line: str, to: VersionKey, source: Source, empty: Content | None = None
) -> int | None:
    """Adds a version like `to`, partitioned or not. An undo passes what version 0 stands for."""
    db, is_undo = tx.db, empty is not None
    if read_shape(db, to if to.version else latest_key(db, to.name, line)):
        return add_partitions(tx, plan_going_back(db, line, to)._replace(is_undo=is_undo), source)
    content = read_content(db, to) or empty
    assert content is not None
    if not line and read_shape(db, latest_key(db, to.name, line)):
        outdate_all_readers(tx, to.name)
    return add_version(tx, to.name, line, content, read_blobs(db, to), source, is_undo=is_undo)


def read_own_changes(db: Database, key: VersionKey) -> Changes:
    """Returns what a private line has changed, up to a version."""
    return dict(query_states(db, "p.content", IN_VERSION, key, ()))
