"""Queries about what preflights have found, and about the versions that still need a score."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.service import (
    FINDINGS_SEPARATOR,
    HOLDOUT_METRIC,
    PENDING,
    WAIVED,
    is_compared,
    why_unchecked,
)
from grampus.ledger.models.rejections import Definitions
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.findings import list_findings
from grampus.ledger.services.queries.preflights import Preflight, Revision, read_revision


class Unscored(Struct, frozen=True):
    service: str
    token_number: int
    live: Revision


def read_findings(queries: RunQueries, name: str) -> list[str]:
    """Returns what is known about the newest revision of a model service, as single sentences."""
    row = queries.database.one(
        "SELECT version, first, preflight, step_since FROM service WHERE name = ?", (name,)
    )
    if not row:
        return []
    version, first, state, since = row
    workflow = Definitions.of(queries).workflow(name, version)
    if workflow is None or workflow.tasks[0].served is None:
        return []
    found = list_findings(queries.database, name, version, since)
    # An earlier apply version didn't record this.
    if not found and version > first and state != PENDING:
        if why := why_unchecked(workflow, workflow):
            found.append(f"it wasn't tried, because {why}")
    if state == WAIVED:
        found.append("its rollout was finished by hand")
    return list(dict.fromkeys(each for text in found for each in text.split(FINDINGS_SEPARATOR)))


def has_findings(queries: RunQueries, preflight: Preflight) -> bool:
    version, since = preflight.following.number, preflight.since
    return bool(list_findings(queries.database, preflight.service, version, since))


def list_unscored(queries: RunQueries) -> list[Unscored]:
    """Returns the live versions without a score. Only the manifest says which have a holdout."""
    ledger, found = Definitions.of(queries), []
    for name, live, token_number in ledger.db.query(
        "SELECT name, live, token_number FROM service WHERE live AND NOT stopped ORDER BY name"
    ):
        workflow, action = ledger.workflow(name, live), ledger.serve(name, live)
        if workflow is None or action is None or not is_compared(workflow):
            continue
        task = workflow.tasks[0]
        if task.model is not None or not (task.endpoint and task.endpoint.repeat):
            continue
        if ledger.db.value(
            "SELECT 1 FROM model_version WHERE model = ? AND version = ? AND NOT instr(metrics, ?)",
            (action.model, action.version, f'"{HOLDOUT_METRIC}'.encode()),
        ):
            found.append(Unscored(name, token_number, read_revision(ledger, name, live)))
    return [each for each in found if each.live.answers_since is not None]
