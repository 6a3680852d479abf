"""Reads the team of a run, and what turning isolation on would change."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.access.isolation import Mode
from grampus.domain.access.roles import BUILT_IN
from grampus.domain.definition.workflow_pattern import best_pattern
from grampus.domain.service import WORKBENCH
from grampus.domain.values.export import is_export
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.team_rows import author_patterns, isolated_after
from grampus.storage.sqlite import Database

_ORIGIN = """
SELECT r.workflow, s.pattern, s.user, s.is_trusted,
    CASE WHEN r.tasks = 1 AND EXISTS (SELECT 1 FROM run_note WHERE run = r.id)
    THEN (SELECT trial FROM workflow_version WHERE name = r.workflow AND version = r.version) END,
    r.round > max(r.open_rounds, r.seq <= ?2)
FROM run r
LEFT JOIN version_scope s ON s.workflow = r.workflow AND s.version = r.version
WHERE r.id = ?1
"""
_TRUSTED = """
SELECT DISTINCT w.name, w.deleted FROM workflow w JOIN workflow_version v ON v.name = w.name
LEFT JOIN version_scope s ON s.workflow = w.name AND s.version = v.version
WHERE (NOT w.deleted OR v.trial) AND w.name NOT GLOB 'grampus.*' AND coalesce(s.is_trusted, 1)
ORDER BY w.name
"""
_LAST_TEAMS = """
SELECT CASE WHEN NOT s.is_trusted THEN s.pattern ELSE '' END FROM workflow_version v
LEFT JOIN version_scope s ON s.workflow = v.name AND s.version = v.version
WHERE v.name = ? AND NOT v.trial ORDER BY v.version DESC LIMIT 2
"""
_EARLIER = """
SELECT DISTINCT workflow FROM run
WHERE state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')
    AND (?1 IS NULL OR round <= max(open_rounds, seq <= ?1)) ORDER BY 1
"""


class IsolationView(NamedTuple):
    mode: Mode
    teams: list[str]
    #: The workflows and services that have a version without a team, which a retry could run. Each
    #: comes with the team that its name fits, or "".
    trusted: dict[str, str]
    #: Those with an unfinished run that began without isolation.
    earlier: list[str]


def team_of_run(db: Database, run: str) -> str:
    """Returns the scope of its version, or "" if it isn't isolated. Kernels, and notebooks that
    somebody runs by hand, belong to `@USER`."""
    after = isolated_after(db)
    if after is None or (row := db.one(_ORIGIN, (run, after))) is None:
        return ""
    return _team(*row[:-1]) if row[-1] else ""


def team_of_version(db: Database, run: str) -> str:
    """Returns the team that a retry of this run would have with isolation."""
    return _team(*db.one(_ORIGIN, (run, 0))[:-1])


def _team(workflow: str, pattern: str | None, user: str, is_trusted: int, is_notebook: int) -> str:
    if workflow == WORKBENCH:
        return WORKBENCH
    if pattern is None:
        return ""
    if (workflow.startswith(BUILT_IN) and not is_export(workflow)) or is_notebook:
        return f"@{user}"
    return "" if is_trusted else pattern


def read_new_team(queries: RunQueries, workflow: str) -> str:
    """Returns the team of the newest version if the one before had another or none, or else ""."""
    if isolated_after(queries.database) is None:
        return ""
    teams = [team for (team,) in queries.database.query(_LAST_TEAMS, (workflow,))]
    return teams[0] if len(set(teams)) > 1 else ""


def is_isolation_on(queries: RunQueries) -> bool:
    return isolated_after(queries.database) is not None


def read_mode(db: Database) -> Mode:
    if isolated_after(db) is None:
        return "off"
    return (
        "required" if db.value("SELECT value FROM meta WHERE key = 'requires_isolation'") else "on"
    )


def find_trusted(db: Database) -> dict[str, str]:
    """A name that only has trials counts if it has an author, who could retry them."""
    patterns, trusted = author_patterns(db), {}
    for name, is_unpublished in db.query(_TRUSTED):
        team = best_pattern(patterns, name) or ""
        if team or not is_unpublished:
            trusted[name] = team
    return trusted


def read_isolation(queries: RunQueries) -> IsolationView:
    db = queries.database
    after = isolated_after(db)
    earlier = [name for (name,) in db.query(_EARLIER, (after,))]
    return IsolationView(read_mode(db), author_patterns(db), find_trusted(db), earlier)
