"""Names the writes that a reader doesn't see, and may have wanted.

Nothing shows whether a write appends or replaces, so only later dates are passed over quietly.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from grampus.domain.datasets.versions import version_name
from grampus.ledger.runs.dataset_flow.inputs import Input, Inputs
from grampus.ledger.runs.dataset_flow.writes import IS_DATED, has_date, how_started
from grampus.ledger.runs.dataset_rows import VersionKey
from grampus.ledger.runs.story import listed
from grampus.storage.sqlite import Database

_MAX_NAMED = 3
#: The last write of each run, and each put. ?3 has the reader's date for each workflow before it.
#: Going back adds no data, so it only counts if it goes back beyond the reader's version.
#: Nor does the version of an older date that the table has hidden at once.
_NOT_LATER_DATES = f"""
SELECT max(w.version), w.workflow, w.top, w.tick - d.value, {IS_DATED}, w.repair, w.backfill,
    (SELECT created FROM run WHERE id = w.top), nullif(w.parent, w.version - 1)
FROM dataset_write w LEFT JOIN json_each(?3) d ON d.key = w.workflow
WHERE w.name = ?1 AND w.version > ?2 AND NOT w.is_undone
AND w.parent NOT BETWEEN ?2 AND w.version - 2
AND (d.value IS NULL OR w.tick <= d.value OR NOT {IS_DATED})
AND NOT EXISTS (
    SELECT 1 FROM dataset_version WHERE name = ?1 AND trial = '' AND restored AND task != ''
    AND version IN (w.version, w.version + 1)
)
GROUP BY iif(w.top = '', w.version, w.top) ORDER BY 1
"""
_WRITTEN = "SELECT at FROM dataset_version WHERE name = ? AND trial = ? AND version = ?"


class _Write(NamedTuple):
    version: int
    #: Both are "" for a put.
    workflow: str
    run: str
    #: Its tick minus the reader's date, or None if the reader doesn't depend on that workflow.
    offset: int | None
    is_dated: bool
    repair: str
    backfill: str
    #: When its run was created, or None if that is gone.
    created: int | None
    #: The version that it has gone back to, if any. 0 is an empty folder.
    restored: int | None


def why_passed_over(db: Database, inputs: Inputs, before: Sequence[Input], key: VersionKey) -> str:
    """Returns a warning for a reader that gets `key` from the writers `before` it, or ""."""
    dates = {each.workflow: each.tick for each in before} | {inputs.workflow: inputs.top.tick}
    own_runs = {inputs.top.run, *(each.top for each in before)}
    rows = db.query(_NOT_LATER_DATES, (key.name, key.version, msgspec.json.encode(dates).decode()))
    writes = [each for each in map(_Write._make, rows) if each.run not in own_runs]
    is_own = any((x.workflow, x.tick) == (inputs.workflow, inputs.top.tick) for x in before)
    if writes and is_own:
        writes = _without_siblings(db, inputs, key, writes)
    if not writes:
        return ""
    named = [
        f"{version_name(key.name, each.version)} ({_describe(db, key.name, each)})"
        for each in writes[:_MAX_NAMED]
    ]
    if more := len(writes) - len(named):
        named.append(f"{more:,} more")
    text = (
        f"it reads {version_name(key.name, key.version)}, which belongs to its"
        f" {'run' if is_own else 'date'}, so it doesn't see {listed(named, len(named))}. To read"
        f" the newest version, use {key.name}@latest in `reads`"
    )
    if any(_is_by_hand(db, each) for each in writes[:_MAX_NAMED]):
        text += ". To correct a date, start its load with --tick"
    return text


def _is_by_hand(db: Database, write: _Write) -> bool:
    return (
        write.offset is not None and not write.is_dated and how_started(db, write.run) == "by hand"
    )


def _without_siblings(
    db: Database, inputs: Inputs, key: VersionKey, writes: list[_Write]
) -> list[_Write]:
    """Runs that each load and then read may overlap, as in a parallel backfill or for a burst of
    events. Whether the next one writes before this one reads is mere timing."""
    is_dated, written = has_date(db, inputs.top.run), db.value(_WRITTEN, key)
    backfill = db.value("SELECT backfill FROM run_tick WHERE run = ?", (inputs.top.run,))

    def is_sibling(write: _Write) -> bool:
        if write.workflow != inputs.workflow or write.is_dated != is_dated:
            return False
        if not is_dated:
            return not inputs.is_repeated
        if backfill and write.backfill == backfill:
            return True
        return not write.repair and write.created is not None and write.created <= written

    return [each for each in writes if not is_sibling(each)]


def _describe(db: Database, name: str, write: _Write) -> str:
    """It names no workflow, because the reader's viewers may have no role on that."""
    if not write.run and write.restored is not None:
        target = version_name(name, write.restored) if write.restored else "an empty folder"
        return f"which went back to {target}"
    if not write.run:
        return "which was put"
    if write.offset is None:
        return f"from run {write.run} of another workflow"
    if not write.is_dated:
        return f"from run {write.run}, started {how_started(db, write.run)}"
    return f"from run {write.run}, for {'an earlier' if write.offset else 'the same'} date"
