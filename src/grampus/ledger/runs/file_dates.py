"""Stores and reads the dates of each version's files.

`apply` can't open bundles, so the API records how two differ before it proposes a version. If
another version has come between, that record doesn't fit, and all files count as changed.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from grampus.domain.definition.file_dates import FileChanges, FileDates
from grampus.ids import content_hash
from grampus.storage.sqlite import Database

_AFTER_ALL = 2**62
#: Each new row of `file_dates` checks whether the next few are still in use.
_DELETE_UNUSED = """
DELETE FROM file_dates
WHERE hash IN (SELECT hash FROM file_dates WHERE hash > ? ORDER BY hash LIMIT 8)
AND NOT EXISTS (SELECT 1 FROM version_dates v WHERE v.hash = file_dates.hash)
"""


class Previous(NamedTuple):
    version: int
    bundle: str | None


def find_previous(
    db: Database, workflow: str, version: int = _AFTER_ALL, *, is_trial: bool
) -> Previous | None:
    """Returns the version with which a new one is compared. Only trials follow trials."""
    row = db.one(
        "SELECT version, bundle FROM workflow_version WHERE name = ? AND version < ? AND trial <= ?"
        " ORDER BY version DESC LIMIT 1",
        (workflow, version, int(is_trial)),
    )
    return None if row is None else Previous(*row)


def read_dates(db: Database, workflow: str, version: int) -> bytes:
    """Returns the encoded `FileDates` of a version that exists."""
    sql = "SELECT dates FROM version_dates JOIN file_dates USING (hash)"
    key = workflow, version
    if dates := db.value(f"{sql} WHERE workflow = ? AND version = ?", key):
        return bytes(dates)
    at = db.value("SELECT applied_at FROM workflow_version WHERE name = ? AND version = ?", key)
    return FileDates(at).encode()


def date_version(db: Database, workflow: str, version: int) -> None:
    """Call it for each new version."""
    sql = "SELECT bundle, applied_at, trial FROM workflow_version WHERE name = ? AND version = ?"
    bundle, at, is_trial = db.one(sql, (workflow, version))
    if not bundle or not (previous := find_previous(db, workflow, version, is_trial=is_trial)):
        return
    dates = read_dates(db, workflow, previous.version)
    if previous.bundle != bundle:
        sql = "SELECT changed, removed FROM file_changes WHERE old_bundle = ? AND new_bundle = ?"
        row = db.one(sql, (previous.bundle, bundle))
        dates = _advance(dates, None if row is None else FileChanges(*row), at)
    _store(db, workflow, version, dates)


def date_newcomers(db: Database, published: Mapping[str, tuple[int, bool]]) -> None:
    """Gives a new workflow the dates of one that is published with the same files, so that workers
    unpack those once. `published` has each version, and whether it was created."""
    established, newcomers = dict[str, tuple[str, int]](), []
    for workflow, (version, is_created) in published.items():
        sql = "SELECT bundle FROM workflow_version WHERE name = ? AND version = ?"
        if (bundle := db.value(sql, (workflow, version))) is None:
            continue
        if is_created and find_previous(db, workflow, version, is_trial=False) is None:
            newcomers.append((workflow, version, bundle))
        else:
            established.setdefault(bundle, (workflow, version))
    for workflow, version, bundle in newcomers:
        if bundle in established:
            _store(db, workflow, version, read_dates(db, *established[bundle]))


@lru_cache(maxsize=8)  # A deployment repeats it for each of its workflows.
def _advance(dates: bytes, changes: FileChanges | None, at: int) -> bytes:
    return FileDates.decode(dates).after(changes, at).encode()


def _store(db: Database, workflow: str, version: int, dates: bytes) -> None:
    hash = content_hash(dates)
    db.execute(
        "INSERT INTO version_dates (workflow, version, hash) VALUES (?, ?, ?)",
        (workflow, version, hash),
    )
    if not db.one("SELECT 1 FROM file_dates WHERE hash = ?", (hash,)):
        db.execute("INSERT INTO file_dates (hash, dates) VALUES (?, ?)", (hash, dates))
        db.execute(_DELETE_UNUSED, (hash,))
