"""Finds the workflow for which a run counts after a rename. The run itself keeps its name."""

from __future__ import annotations

from typing import NamedTuple

from grampus.storage.sqlite import Database

#: SQL expression for the present name of the workflow of the row `run`.
PRESENT_NAME = """coalesce((SELECT heir FROM former_name f WHERE f.name = run.workflow
    AND f.version >= run.version AND f.after < run.version), run.workflow)"""
_NO_END = 2**62


class Life(NamedTuple):
    """The versions above `after`, up to `version`, that a workflow has had under one name."""

    name: str
    after: int
    version: int = _NO_END


def lives_of(db: Database, workflow: str) -> list[Life]:
    """Returns the names and versions whose runs count for a workflow, the present one last."""
    key = (workflow,)
    sql = "SELECT name, after, version FROM former_name WHERE heir = ? ORDER BY name, version"
    lives = list(map(Life._make, db.query(sql, key)))
    deleted = db.value("SELECT version FROM workflow_deletion WHERE workflow = ?", key)
    return [*lives, Life(workflow, deleted or 0)]


def names_with_runs(db: Database, workflow: str) -> list[str]:
    """Returns the names whose active runs count against a workflow's limits, its own last."""
    sql = "SELECT name FROM former_name JOIN workflow USING (name, version) WHERE heir = ?"
    rows = db.query(sql, (workflow,))
    return [*sorted(name for (name,) in rows), workflow]


def find_heir(db: Database, workflow: str) -> str | None:
    """Returns its new name, unless the old one is in use again."""
    sql = "SELECT heir FROM workflow JOIN former_name USING (name, version) WHERE name = ?"
    heir: str | None = db.value(sql, (workflow,))
    return heir


def workflow_of_run(db: Database, run: str) -> str:
    """Returns its present name, or "" if there is no such run."""
    return db.value(f"SELECT {PRESENT_NAME} FROM run WHERE id = ?", (run,)) or ""


def present_name(db: Database, name: str) -> str:
    """Takes a workflow, or one of its tasks or schedules."""
    heir = find_heir(db, name.partition("/")[0])
    return name if heir is None else with_workflow(name, heir)


def with_workflow(name: str, workflow: str) -> str:
    """Replaces the workflow in a name such as `load/orders`. An empty name stays empty."""
    _, slash, rest = name.partition("/")
    return name and f"{workflow}{slash}{rest}"
