"""Writes the links of runs and ticks. `succeeded_ticks/` and `links/` decide what they are."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from grampus.domain.schedules.outdated import PARTITIONS
from grampus.storage.sqlite import Database, Value


def outdate_single(db: Database, revision: int, used: str, tick: int) -> None:
    db.execute(
        "UPDATE tick_link SET stale = ?1 WHERE used = ?2 AND last = first AND first = ?3",
        (revision, used, tick),
    )


def outdate_ranges(db: Database, revision: int, used: str, tick: int) -> None:
    db.execute(
        "UPDATE tick_link SET stale = ?1 WHERE used = ?2 AND last > first AND last >= ?3 AND"
        " first <= ?3",
        (revision, used, tick),
    )


def outdate_renamed(db: Database, old: str, new: str, stamp: int) -> None:
    db.execute(
        "UPDATE tick_link SET stale = coalesce((SELECT max(stamp) FROM data d WHERE d.name = ?2"
        " || substr(used, length(?1) + 1) AND d.tick BETWEEN first AND last AND stamp > ?3),"
        " stale) WHERE (used = ?1 OR used > ?1 || '/' AND used < ?1 || '0' OR used > ?1 || ':'"
        " AND used < ?1 || ';')",
        (old, new, stamp),
    )


def accept_stale(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany(
        "UPDATE tick_link SET stale = 0 WHERE stale > 0 AND stale <= ? AND schedule = ? AND tick"
        " = ?",
        rows,
    )


def overrule(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany(
        "UPDATE tick_link SET stale = -1 WHERE name = ? AND tick = ? AND schedule = ? AND used ="
        " ? AND stale = 0",
        rows,
    )


def add_tick_links(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany("INSERT INTO tick_link VALUES (?, ?, ?, ?, ?, ?, ?, ?)", rows)


def delete_of_success(db: Database, row: Sequence[Value], kept: str) -> None:
    db.execute(
        "DELETE FROM tick_link AS l WHERE name = ?1 AND tick = ?2 AND (schedule = ?3 OR ?4) AND"
        f" NOT ({kept})",
        row,
    )


def delete_uses_of(db: Database, workflow: str, first: str, end: str, used: str) -> None:
    db.execute(
        "DELETE FROM tick_link WHERE (name = ? OR name > ? AND name < ?) AND used = ? AND"
        " instr(via, '/') = 0",
        (workflow, first, end, used),
    )


def delete_of_tick(db: Database, name: str, tick: int) -> None:
    db.execute("DELETE FROM tick_link WHERE name = ? AND tick = ?", (name, tick))


def delete_versions(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany("DELETE FROM tick_version WHERE used = ? AND date = ?", rows)


def delete_unused_versions(db: Database, used: str, date: int) -> None:
    db.execute(
        "DELETE FROM tick_version WHERE used = ? AND date <= ? AND NOT EXISTS (SELECT 1 FROM"
        " data d WHERE d.name = used AND d.tick = date)",
        (used, date),
    )


def copy_links_of_waits(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany(
        "INSERT INTO run_link SELECT ?, via, used, first, last, seen, '' FROM run_link WHERE run"
        " = ? AND via = ?",
        rows,
    )


def delete_seen(db: Database, run: str, via: str, seen: int) -> None:
    db.execute("DELETE FROM run_link WHERE run = ? AND via = ? AND seen = ?", (run, via, seen))


def close_all(db: Database, first: int, last: int, run: str) -> None:
    db.execute(
        "UPDATE run_link SET first = ?, last = ?, open = '' WHERE run = ? AND open != ''",
        (first, last, run),
    )


def close_links(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany(
        "UPDATE run_link SET first = ?, last = ?, open = '' WHERE run = ? AND used = ? AND open"
        " != ''",
        rows,
    )


def mark_seen(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    """A link to partitions has seen a version of their dataset."""
    db.executemany(
        f"UPDATE run_link SET seen = coalesce(iif(used GLOB '{PARTITIONS}*', ( SELECT"
        " coalesce(max(numbered), 0) FROM dataset WHERE name = substr(used, 2, instr(used, '/') -"
        " 2) AND trial = '' ), NULL), max(seen, ?)) WHERE run IN (SELECT run FROM run_tick WHERE"
        " workflow = ? AND tick = ? AND schedule = ?)",
        rows,
    )


def delete_of_run(db: Database, run: str) -> None:
    db.execute("DELETE FROM run_link WHERE run = ?", (run,))


def add_followed(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany(
        "INSERT INTO run_link SELECT ?1, '', ?2, ?3, ?3, ?4, ?5 WHERE NOT EXISTS (SELECT 1 FROM"
        " run_link WHERE run = ?1 AND via = '' AND used = ?2)",
        rows,
    )


def take_over(db: Database, run: str, seen: int, name: str, tick: int, used: str) -> None:
    db.execute(
        "INSERT OR IGNORE INTO run_link SELECT ?, via, used, first, max(last), ?, '' FROM"
        " tick_link WHERE name = ? AND tick = ? AND via = '' AND used = ? GROUP BY first",
        (run, seen, name, tick, used),
    )


def copy_links(db: Database, run: str, source: str) -> None:
    db.execute(
        "INSERT INTO run_link SELECT ?, via, used, first, last, seen, open FROM run_link WHERE"
        " run = ?",
        (run, source),
    )


def delete_of_wait(db: Database, run: str, via: str) -> None:
    db.execute("DELETE FROM run_link WHERE run = ? AND via = ?", (run, via))


def set_seen(db: Database, seen: int, run: str, via: str) -> None:
    db.execute("UPDATE run_link SET seen = ? WHERE run = ? AND via = ?", (seen, run, via))
