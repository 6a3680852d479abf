"""Marks workflows and their runs, and deletes versions that other features have found unused."""

from __future__ import annotations

from grampus.storage.sqlite import Database

#: A replica can have a version that no run has, because replicas get the number of a newer version
#: with the same content.
_DELETE_OF_SERVICE = """
DELETE FROM workflow_version WHERE name = ?1 AND version = ?2
AND version <= (SELECT version FROM workflow WHERE name = ?1) - ?3
AND NOT EXISTS (SELECT 1 FROM service_run WHERE service = ?1 AND version = ?2)
AND NOT EXISTS (SELECT 1 FROM service WHERE name = ?1 AND ?2 IN (version, live))
AND NOT EXISTS (SELECT 1 FROM replica WHERE service = ?1 AND version = ?2)
"""


def set_has_endpoint(db: Database, name: str, has_endpoint: int) -> None:
    db.execute(
        "UPDATE workflow SET has_endpoint = ?2 WHERE name = ?1 AND has_endpoint != ?2",
        (name, has_endpoint),
    )


def mark_deleted(db: Database, name: str) -> None:
    db.execute("UPDATE workflow SET deleted = 1 WHERE name = ?", (name,))


def mark_all_earlier(db: Database) -> None:
    db.execute("UPDATE workflow SET is_earlier = 1 WHERE NOT deleted AND name NOT GLOB 'grampus.*'")


def mark_other_runs_earlier(db: Database) -> None:
    db.execute(
        "UPDATE run SET is_earlier = 1 WHERE state IN ('QUEUED', 'RUNNING', 'PAUSED',"
        " 'CANCELLING') AND workflow NOT IN (SELECT name FROM workflow WHERE is_earlier)"
    )


def unmark_earlier(db: Database, name: str) -> tuple[int] | None:
    found: tuple[int] | None = db.one(
        "UPDATE workflow SET is_earlier = 0 WHERE name = ? AND is_earlier RETURNING 1", (name,)
    )
    return found


def mark_runs_earlier(db: Database, name: str) -> None:
    db.execute(
        "UPDATE run SET is_earlier = 1 WHERE state IN ('QUEUED', 'RUNNING', 'PAUSED',"
        " 'CANCELLING') AND workflow = ?",
        (name,),
    )


def delete_version(db: Database, name: str, version: int) -> None:
    db.execute("DELETE FROM workflow_version WHERE name = ? AND version = ?", (name, version))


def delete_old_service_version(db: Database, name: str, version: int, kept: int) -> None:
    """Does nothing if the version is in use, or among the newest `kept`."""
    db.execute(_DELETE_OF_SERVICE, (name, version, kept))
