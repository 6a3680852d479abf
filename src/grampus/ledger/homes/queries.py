"""Reads where a home is, and which version's files belong in it."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.airflow.homes import HOMES, folder_of, project_of, trial_home
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: A rollback is as old as what it restores, so it doesn't take files away from other DAGs.
_NEWEST_FIRST = """
SELECT w.name, w.version FROM source_member m JOIN workflow w ON w.name = m.workflow
LEFT JOIN version_origin o ON o.workflow = w.name AND o.version = w.version
LEFT JOIN workflow_version v ON v.name = w.name AND v.version = coalesce(o.restored, w.version)
WHERE m.source = ? ORDER BY v.applied_at DESC, w.name
"""
_IS_TRIAL = """
SELECT v.trial FROM run r JOIN workflow_version v ON v.name = r.workflow AND v.version = r.version
WHERE r.id = ?
"""
_BELONGS = """
SELECT 1 FROM source_member WHERE workflow = ?1 AND source = ?3
UNION SELECT 1 FROM version_origin WHERE workflow = ?1 AND version = ?2 AND source = ?3
"""
_SECOND_ATTEMPT = """
SELECT 1 FROM attempt a INDEXED BY attempt_live CROSS JOIN run r ON r.id = a.run
CROSS JOIN source_member m ON m.workflow = r.workflow
WHERE a.ended IS NULL AND m.source = ? LIMIT 1 OFFSET 1
"""
_HAS_RUN = """
SELECT NOT EXISTS (SELECT 1 FROM run WHERE id = ?1) OR EXISTS (
    SELECT 1 FROM attempt a JOIN session s ON s.id = a.session
    WHERE a.run = ?1 AND a.exit IS NOT NULL AND (s.folder = ?2 OR NOT ?3))
"""


class HomeRow(NamedTuple):
    """See the table `airflow_home`."""

    number: int = 0
    deleted: int = 0
    disk: str = ""
    worker: str = ""
    is_local: int = 0
    first_run: str = ""


def read_home(db: Database, name: str) -> HomeRow:
    sql = f"SELECT {', '.join(HomeRow._fields)} FROM airflow_home WHERE name = ?"
    return HomeRow(*db.one(sql, (name,)) or ())


def home_of_run(db: Database, run: str, graph: Graph) -> str:
    """Returns the name of the home that a run's tasks share, or ""."""
    project = project_of(graph.tasks)
    return trial_home(run) if project and db.value(_IS_TRIAL, (run,)) else project


def belongs_to(db: Database, workflow: str, version: int, project: str) -> bool:
    return db.one(_BELONGS, (workflow, version, project)) is not None


def deployed_versions(db: Database, project: str) -> list[tuple[str, int]]:
    """Returns the current version of each workflow, beginning with the newest files."""
    return db.query(_NEWEST_FIRST, (project,))


def was_used(db: Database, home: HomeRow) -> bool:
    return bool(db.value(_HAS_RUN, (home.first_run, home.disk, home.is_local)))


def is_busy(db: Database, project: str) -> bool:
    """Returns True if the project has a live attempt besides the one that is being assigned."""
    return db.one(_SECOND_ATTEMPT, (project,)) is not None


def is_lost(db: Database, home: HomeRow) -> bool:
    """Returns True if no worker can come back with a home. A shared disk outlives its workers."""
    if not home.is_local:
        return False
    newest = "SELECT max(id) FROM session"
    if db.one("SELECT 1 FROM worker_key LIMIT 1"):  # The worker of a single node has no key.
        newest += " WHERE name IN (SELECT name FROM worker_key) GROUP BY name"
    return not db.one(f"SELECT 1 FROM session WHERE folder = ? AND id IN ({newest})", (home.disk,))


def deleted_folders(db: Database) -> list[str]:
    rows = db.query("SELECT name, deleted FROM airflow_home WHERE deleted ORDER BY name")
    return [folder_of(name, number + 1) for name, deleted in rows for number in range(deleted)]


def find_deleted(queries: RunQueries, folders: list[str]) -> list[str]:
    """Returns the worker's folders whose run or project has been deleted."""
    homes = {each for each in folders if each.startswith(f"{HOMES}/")}
    kept = homes.difference(deleted_folders(queries.database)).union(queries.existing_runs(folders))
    return [each for each in folders if each not in kept]
