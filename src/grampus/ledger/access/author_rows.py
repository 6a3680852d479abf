"""Records the authors of runs and the scopes of versions that other features create."""

from __future__ import annotations

from grampus.storage.sqlite import Database


def add_retry_authors(
    db: Database, who: str, user: str, sender: str, backfill: str, state: str, other_state: str
) -> None:
    db.execute(
        "INSERT OR IGNORE INTO run_author (run, who, user, sender) SELECT r.id, ?, ?, ? FROM"
        " backfill_tick t CROSS JOIN run r ON r.id = t.run WHERE t.backfill = ? AND t.state IN"
        " (?, ?)",
        (who, user, sender, backfill, state, other_state),
    )


def copy_authors(db: Database, run: str, source: str) -> None:
    db.execute(
        "INSERT INTO run_author (run, who, user, sender) SELECT ?, who, user, sender FROM"
        " run_author WHERE run = ?",
        (run, source),
    )


def add_scope_of_run(db: Database, pattern: str, user: str, run: str) -> None:
    db.execute(
        "INSERT INTO version_scope (workflow, version, pattern, user) SELECT workflow, version,"
        " ?, ? FROM run WHERE id = ?",
        (pattern, user, run),
    )


def replace_scope_of_run(db: Database, pattern: str, user: str, is_trusted: bool, run: str) -> None:
    db.execute(
        "INSERT OR REPLACE INTO version_scope (workflow, version, pattern, user, is_trusted)"
        " SELECT workflow, version, ?, ?, ? FROM run WHERE id = ?",
        (pattern, user, is_trusted, run),
    )


def move_to_team(db: Database, workflow: str, team: str, user: str) -> None:
    db.execute(
        "INSERT INTO version_scope (workflow, version, pattern, user) SELECT name, version, ?2,"
        " ?3 FROM workflow_version WHERE name = ?1 ORDER BY version ON CONFLICT (workflow,"
        " version) DO UPDATE SET pattern = ?2, is_trusted = 0 WHERE is_trusted",
        (workflow, team, user),
    )
