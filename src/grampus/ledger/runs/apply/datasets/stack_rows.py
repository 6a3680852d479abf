"""Stores the layers of partitions, and outdates the dates that a change of them affects."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from grampus.domain.datasets.layers import (
    NO_DATE,
    Layer,
    find_rebased,
    gone_back,
    shorten,
    with_floor,
)
from grampus.domain.datasets.partition_states import ABSENT
from grampus.domain.schedules.outdated import OVERRULED, UNDONE
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_rows import VersionKey, trial_of_line
from grampus.ledger.runs.partition_rows import as_json, read_content_ids
from grampus.ledger.runs.partition_stacks import (
    BELOW,
    STORED,
    Stacks,
    read_files,
    read_stored,
)
from grampus.storage.sqlite import Database

#: After a commit with more layers than this, the next ones stay off the event loop.
_MANY_LAYERS = 1_000
_IF_UNUSED = """
INSERT OR IGNORE INTO partition_unused SELECT j.value FROM json_each(?) j WHERE j.value > 0
AND NOT EXISTS (SELECT 1 FROM dataset_partition WHERE content = j.value AND content > 0)
AND NOT EXISTS (SELECT 1 FROM partition_write WHERE content = j.value AND content > 0)
"""
_OF_LINE = "partition_write WHERE name = ? AND line = ?"
_DELETE = f"DELETE FROM {_OF_LINE} AND part = ? AND position >= ?"
_INSERT = f"INSERT INTO partition_write VALUES (?, ?, ?, ?, {', '.join('?' * len(STORED))})"
_STILL_STORED = f"""
SELECT DISTINCT part FROM {_OF_LINE} AND part IN (SELECT value FROM json_each(?))
"""
_WRITTEN_AFTER = f"SELECT DISTINCT part FROM {_OF_LINE} AND since > ?"
#: A success takes over a link that has seen revision 0 as a stale one.
_MARK_RUNS = """
INSERT OR REPLACE INTO run_link SELECT run, ?3, ?4, ?5, ?5, 0, '' FROM run_tick
WHERE workflow = ?1 AND tick = ?2 AND (schedule IN ('', ?6) OR ?6 = ?1)
"""
_MARK_DATE = """
INSERT OR REPLACE INTO tick_link SELECT name, tick, ?6, ?3, ?4, ?5, ?5, ?7 FROM data
WHERE name IN (?1, ?1 || '/' || ?3) AND tick = ?2
"""


def outdate_writer(
    tx: RunTransaction, writer: Layer, used: str, cause: int, *, of_runs: bool = True
) -> None:
    """Makes the date of a layer outdated because of the date `cause`. With `of_runs`, a run of it
    that reuses the writer, or that has yet to succeed, stays outdated too."""
    link = writer.workflow, writer.date, writer.via, used, cause, writer.schedule
    if of_runs:
        tx.db.execute(_MARK_RUNS, link)
    tx.db.execute(_MARK_DATE, (*link, tx.batch.revision))


def save_stacks(tx: RunTransaction, key: VersionKey, old: Stacks, new: Stacks, cause: int) -> None:
    """Call it after the version `key` has got the tops of the `new` stacks. `cause` is the date
    that has changed them, or NO_DATE."""
    db, (name, line, version) = tx.db, key
    stored = {part for (part,) in db.query(_STILL_STORED, (name, line, as_json([*new])))}
    deleted, rows, rebased = [], [], dict[tuple[str, int, str], tuple[Layer, str]]()
    unused = {each.content for stacks in (old, new) for stack in stacks.values() for each in stack}
    if sum(map(len, new.values())) > _MANY_LAYERS:
        tx.batch.large_tables.add(name)
    for part, stack in sorted(new.items()):
        if line:  # Without any row, the stack of the outer line would show.
            stack = stack or [Layer(NO_DATE)]
        else:
            for each in find_rebased(old[part], stack):
                rebased.setdefault((each.schedule, each.date, each.via), (each, part))
            stack = stack[-1:] if part.endswith(BELOW) else shorten(stack)
            stack = [
                x._replace(since=x.since or version, version=x.version or version) for x in stack
            ]
        unused.difference_update(each.content for each in stack)
        same = _count_same(old[part], stack) if part in stored else 0
        if part in stored:
            deleted.append((name, line, part, same))
        rows += [(name, line, part, at, *x[: len(STORED)]) for at, x in enumerate(stack)][same:]
    db.executemany(_DELETE, deleted)
    db.executemany(_INSERT, rows)
    release_unused(db, unused)
    for each, part in rebased.values():
        outdate_writer(
            tx, each, f"{OVERRULED}{name}/{part}", each.date if cause == NO_DATE else cause
        )


def _count_same(old: Iterable[Layer], new: Iterable[Layer]) -> int:
    count = 0
    for before, after in zip(old, new, strict=False):
        if before != after:
            break
        count += 1
    return count


def cover_stacks(tx: RunTransaction, at: int, key: VersionKey, changes: Mapping[str, int]) -> None:
    """Call it when the version `key` has changed partitions without a date. Those that have no
    layers don't need any, because their history tells the same."""
    if trial_of_line(key.trial) or not (old := read_stored(tx.db, key.name, key.trial, changes)):
        return
    floors = _as_floors(tx, {part: changes[part] for part in old})
    new = {
        part: [] if floor.content == ABSENT else with_floor(old[part], floor, at)
        for part, floor in floors.items()
    }
    save_stacks(tx, key, old, new, NO_DATE)


def take_stacks_back(
    tx: RunTransaction,
    at: int,
    key: VersionKey,
    changes: Mapping[str, int],
    to: int,
    *,
    is_whole: bool,
) -> None:
    """Call it when the real version `key` has taken partitions back to the version `to`."""
    db, contents = tx.db, dict(changes)
    if is_whole:  # Some writes were hidden, so they haven't changed the table.
        hidden = [part for (part,) in db.query(_WRITTEN_AFTER, (key.name, "", to))]
        present = read_content_ids(db, key, hidden) if hidden else {}
        contents = {part: present.get(part, ABSENT) for part in hidden} | contents
    old = read_stored(db, key.name, "", contents)
    floors = _as_floors(tx, {part: contents[part] for part in old})
    new = {part: gone_back(old[part], floors[part]._replace(version=to), at) for part in old}
    save_stacks(tx, key, old, new, NO_DATE)
    for part in () if is_whole else sorted(old):  # `update_undone` marks those of whole versions.
        for each in old[part]:
            if each.version > to and not each.is_floor:
                outdate_writer(
                    tx,
                    each._replace(via=""),
                    f"{UNDONE}{key.name}/{part}",
                    each.date,
                    of_runs=False,
                )


def _as_floors(tx: RunTransaction, contents: Mapping[str, int]) -> dict[str, Layer]:
    files = read_files(tx.db, set(contents.values()))
    return {
        part: Layer(NO_DATE, content=id, fingerprint=files[id][0]) for part, id in contents.items()
    }


def delete_stacks(tx: RunTransaction, name: str, line: str) -> None:
    rows = tx.db.query(f"DELETE FROM {_OF_LINE} RETURNING content", (name, line))
    if rows:
        release_unused(tx.db, {content for (content,) in rows})


def release_unused(db: Database, contents: Iterable[int]) -> None:
    """Leaves those of the contents to the sweep that no state and no layer needs."""
    db.execute(_IF_UNUSED, (as_json(sorted(contents)),))
