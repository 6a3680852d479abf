"""Gives a date's readers what they got before a reload that has been undone.

The date still names its reload, because a dataset can also go forward again.
"""

from __future__ import annotations

from collections.abc import Collection

from grampus.ledger.runs.dataset_flow.inputs import Input
from grampus.ledger.runs.dataset_flow.writes import IS_DATED, how_started
from grampus.storage.sqlite import Database

#: It is 0 if the date's writer was skipped, and NULL if the version isn't a reload.
_OWN_VERSION = "SELECT max(before_reload) FROM tick_version WHERE name = ? AND version = ?"
_MAX_WRITES = 100
_WRITES_BETWEEN = f"""
SELECT version, top, {IS_DATED} FROM dataset_write w
WHERE name = ? AND workflow = ? AND version > ? AND version < ? AND NOT is_undone
ORDER BY version DESC LIMIT {_MAX_WRITES}
"""
_HAS_SUCCEEDED_ALIKE = """
SELECT 1 FROM run WHERE id = ? AND state = 'SUCCEEDED'
AND params = (SELECT params FROM run WHERE id = ?)
"""
_LAST_STANDING = """
SELECT max(version) FROM dataset_write WHERE name = ? AND version BETWEEN ? AND ? AND NOT is_undone
"""


def is_undone(db: Database, name: str, version: int) -> bool:
    sql = "SELECT is_undone FROM dataset_write WHERE name = ? AND version = ?"
    return bool(db.value(sql, (name, version)))


def without_undone_reload(db: Database, written: Collection[Input], version: int) -> int:
    """Returns `version`, or an older one if the newest input is an undone reload."""
    if not written:
        return version
    *others, reload = sorted(written, key=lambda each: each.key.version)
    name, _, reloaded = reload.key
    if reload.writer or not is_undone(db, name, reloaded):
        return version
    if (own := db.value(_OWN_VERSION, (name, reloaded))) is None:
        return version
    last = version
    for write, run, is_dated in db.query(_WRITES_BETWEEN, (name, reload.workflow, own, reloaded)):
        is_base_of_skip = is_dated and not own
        if is_base_of_skip or (not is_dated and _is_reload_too(db, run, reload)):
            break
        last = write - 1
    standing: int = db.value(_LAST_STANDING, (name, own, last)) or version
    return max([standing, *(each.key.version for each in others)])


def _is_reload_too(db: Database, run: str, reload: Input) -> bool:
    """If either run is gone, the reader passes over the write with a warning."""
    is_alike = db.one(_HAS_SUCCEEDED_ALIKE, (run, reload.top)) is not None
    return is_alike and how_started(db, run) == "by hand"
