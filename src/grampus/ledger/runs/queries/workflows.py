"""Queries about workflows and their versions."""

from __future__ import annotations

from typing import Any, Literal

from grampus.domain.access.visible import Visible
from grampus.domain.definition.labels import Labels
from grampus.ledger.labels.rows import only_labeled
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.views import VersionView, WorkflowView
from grampus.storage.sqlite import Database

#: In microseconds.
_BYTE_COST = 0.25
_WORKFLOW = """
SELECT w.name, v.version, w.paused, v.applied_at,
    (SELECT count(*) FROM run r WHERE r.workflow = w.name
        AND r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')),
    v.trial, length(v.content)
FROM workflow w JOIN workflow_version v ON v.name = w.name
"""


def read_workflow(
    db: Database, graphs: GraphCache, name: str, version: int | None, visible: Visible
) -> WorkflowView | None:
    """Returns the given version of a workflow, or the newest one. Returns None for a deleted
    workflow, unless `version` is given."""
    if version is None:
        where, args = "WHERE w.name = ? AND w.deleted = 0 AND v.version = w.version", (name,)
    else:
        where, args = "WHERE w.name = ? AND v.version = ?", (name, version)  # type: ignore[assignment]
    row = db.one(f"{_WORKFLOW}{where} AND {visible.version_sql('v')}", args)
    return None if row is None else _views(db, graphs, [row])[0]


def read_workflows(
    db: Database,
    graphs: GraphCache,
    limit: int,
    after: str,
    visible: Visible,
    labels: Labels,
) -> list[WorkflowView]:
    """Returns the newest versions of workflows by name, beginning after the name `after`. Excludes
    services."""
    only = f" AND w.has_endpoint = 0 AND {visible.sql('w.name')}{only_labeled(labels, 'w.name')}"
    rows = db.query(
        _WORKFLOW + f"WHERE w.deleted = 0 AND v.version = w.version AND w.name > ?{only}"
        " ORDER BY w.name LIMIT ?",
        (after, limit),
    )
    return _views(db, graphs, rows)


def read_versions(
    db: Database, name: str, limit: int, before: int | None, visible: Visible
) -> list[VersionView]:
    """Returns the versions of a workflow below `before`, the newest first. Includes versions of a
    deleted workflow."""
    rows = db.query(
        f"SELECT version, applied_at, v.trial FROM workflow_version v"
        f" WHERE name = ? AND version < ? AND {visible.version_sql('v')}"
        " ORDER BY version DESC LIMIT ?",
        (name, 2**62 if before is None else before, limit),
    )
    return [VersionView(version, at, bool(trial)) for version, at, trial in rows]


def _views(db: Database, graphs: GraphCache, rows: list[tuple[Any, ...]]) -> list[WorkflowView]:
    if db.meter is not None:  # Whoever asks for a definition will walk it, even if it is cached.
        db.meter(_BYTE_COST * sum(size for *_, size in rows))
    return [_view(db, graphs, row) for row in rows]


def _view(db: Database, graphs: GraphCache, row: tuple[Any, ...]) -> WorkflowView:
    name, version, paused, applied_at, active, trial, _ = row
    graph = graphs.get(db, name, version)
    assert graph is not None
    return WorkflowView(
        name=name, version=version, paused=bool(paused), applied_at=applied_at,
        definition=graph.workflow, active_runs=active, trial=bool(trial),
        paused_until=read_pause_end(db, "workflow", name) if paused else None,
    )  # fmt: skip


def read_pause_end(db: Database, table: Literal["schedule", "workflow"], name: str) -> int | None:
    """Returns when the pause of a schedule or a workflow ends by itself."""
    key = "name" if table == "workflow" else "workflow"
    until: int | None = db.value(f"SELECT paused_until FROM {table} WHERE {key} = ?", (name,))
    return until
