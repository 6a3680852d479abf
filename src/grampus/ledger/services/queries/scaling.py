"""Queries about services that follow their load."""

from __future__ import annotations

from grampus.domain.service import WORKBENCH
from grampus.domain.workbench import NOTEBOOK_SERVER_SCALING
from grampus.ledger.models.rejections import model_text
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.plan import MAX_CRASHES
from grampus.ledger.services.queries.views import ScaledService

#: How long requests wait for a replica whose start has no time limit.
DEFAULT_WAIT_MS = 300_000
_SCALED = """
SELECT name, CASE WHEN rejected IS NULL THEN version ELSE live END, replicas, scaled_for,
    updating, failing, token_number
FROM service WHERE scaled_for IS NOT NULL AND NOT stopped
"""
_CRASHES = """
SELECT coalesce(min(t.failures), 0) FROM replica p JOIN task_run t ON t.run = p.run AND t.idx = 0
WHERE p.service = ? AND p.stopping IS NULL
"""


def list_scaled(queries: RunQueries, only: str = "") -> list[ScaledService]:
    """Returns the services that follow their load, or `only` the one with this name."""
    db, found = queries.database, []
    rows = db.query(f"{_SCALED} AND name = ?", (only,)) if only else db.query(_SCALED)
    for name, version, wanted, reason, updating, failing, token_number in rows:
        graph = queries.graph(name, version)
        if graph is None or graph.workflow.service is None:
            continue
        rules, endpoint = graph.workflow.service.scaling, graph.tasks[0].endpoint
        if name == WORKBENCH:
            rules = NOTEBOOK_SERVER_SCALING
        if rules is None or endpoint is None:
            continue
        crashes = db.value(_CRASHES, (name,))
        found.append(
            ScaledService(
                name, rules, wanted, reason, stays_awake=bool(updating or failing),
                token_number=token_number, ready_within=endpoint.ready_within or DEFAULT_WAIT_MS,
                cannot_start=bool(failing) and crashes >= MAX_CRASHES,
                model_text=model_text(graph.tasks[0].served),
            )
        )  # fmt: skip
    return found


def describe_scaling(service: ScaledService) -> str:
    rules = service.rules
    state = f"scaled to {service.replicas}" if service.replicas else "asleep"
    return f"{rules.min} to {rules.max} replicas, target {rules.target}; {state}: {service.reason}"
