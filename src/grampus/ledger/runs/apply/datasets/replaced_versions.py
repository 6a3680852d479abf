"""Keeps an older date from taking an unpartitioned dataset back in time.

Its version is added for its own readers. In the same transaction, another version brings back the
table, so the highest number is still the one that everybody else gets.
"""

from __future__ import annotations

from collections.abc import Collection

from grampus.domain.datasets.formats import cache_key_of
from grampus.domain.datasets.layers import Layer
from grampus.domain.datasets.versions import Content
from grampus.domain.schedules.outdated import OVERRULED
from grampus.ledger.runs.apply.datasets.handing_on import MAX_WRITES
from grampus.ledger.runs.apply.datasets.stack_rows import outdate_writer
from grampus.ledger.runs.apply.datasets.versions import Source, add_version
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.dated_writers import is_repair_of_outdated
from grampus.ledger.runs.dataset_flow.inputs import END, read_levels
from grampus.ledger.runs.dataset_flow.replacements import find_cover
from grampus.ledger.runs.dataset_flow.writes import IS_DATED
from grampus.ledger.runs.dataset_rows import latest_key, read_blobs, read_content

#: A put, or a write of another workflow, which running the later date again would drop.
_OTHERS_SINCE = f"""
SELECT 1 FROM dataset_write w WHERE name = ? AND version > ? AND NOT is_undone
AND parent = version - 1 AND (workflow != ? OR NOT {IS_DATED})
AND NOT EXISTS (
    SELECT 1 FROM replaced_version WHERE name = w.name AND line = '' AND version = w.version
) LIMIT 1
"""
_LEFT_AFTER_FIRST = """
SELECT idx FROM dataset_left WHERE run = ? AND name = ? ORDER BY version, idx LIMIT -1 OFFSET 1
"""
_RECORD = "INSERT OR REPLACE INTO replaced_version VALUES (?, ?, ?, ?, ?)"
#: If the table is such a version itself, the new one names the same original.
_RESTORED = """
UPDATE dataset_version SET restored = (
    SELECT iif(restored AND task != '', restored, version) FROM dataset_version
    WHERE name = ?1 AND trial = '' AND version = ?3
) WHERE name = ?1 AND trial = '' AND version = ?2
"""


def add_replacement(
    tx: RunTransaction,
    writer: Layer,
    name: str,
    line: str,
    files: tuple[Content, Collection[str]],
    source: Source,
    publisher: str = "",
) -> int | None:
    """Like `add_version`. `writer.via` is the task that has replaced the data in this run, and
    `writer.replaces` is False if a later task has changed that."""
    db, table = tx.db, latest_key(tx.db, name, line)
    shown = read_content(db, table)
    cover = None if line or shown is None else find_cover(db, name, writer, source.at)
    blobs = read_blobs(db, table) if cover else ()
    wrote = add_version(tx, name, line, *files, source, publisher, is_forced=True)
    assert wrote is not None
    db.execute(_RECORD, (name, line, wrote, writer.schedule, writer.via))
    sql = "DELETE FROM replaced_version WHERE name = ? AND line = ? AND version <= ?"
    db.execute(sql, (name, line, wrote - MAX_WRITES))
    if cover is None or shown is None:
        return wrote
    again = add_version(
        tx, name, "", shown, blobs, source._replace(added=0), publisher, is_forced=True
    )
    db.execute(_RESTORED, (name, again, table.version))
    db.execute(_RECORD, (name, "", again, writer.schedule, writer.via))
    if (
        writer.replaces
        and cover.date > writer.date
        and cache_key_of(shown) != cache_key_of(files[0])
        and not db.one(_OTHERS_SINCE, (name, cover.version, cover.workflow))
        and not is_repair_of_outdated(db, writer.top)
    ):
        for via in sorted({cover.via, *_read_later_writers(tx, cover, name)}):
            outdate_writer(tx, cover._replace(via=via), OVERRULED + name, writer.date)
    return wrote


def _read_later_writers(tx: RunTransaction, cover: Layer, name: str) -> list[str]:
    """A rerun from the task that has replaced the data wouldn't repeat them by itself."""
    levels = read_levels(tx.db, tx.find_graph, cover.top, END)
    rows = tx.db.query(_LEFT_AFTER_FIRST, (cover.top, name)) if levels else []
    return [levels[0].graph.label(index) for (index,) in rows]
