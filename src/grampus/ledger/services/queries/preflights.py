"""Queries about the versions that are held back from their callers."""

from __future__ import annotations

import re

from msgspec import Struct

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.service import PENDING, WAIVED, holdout_workflow, is_replayed
from grampus.ids import next_run_id, run_id_of_key
from grampus.ledger.models.rejections import Definitions, model_text
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.models import is_scored_in_run

_ANSWERS_SINCE = """
SELECT min(e.since) FROM replica p JOIN endpoint e ON e.run = p.run
WHERE p.service = ? AND p.version = ? AND e.key IS NOT NULL AND p.leaving IS NULL
"""
_PENDING = """
SELECT name, live, version, step, step_since, token_number FROM service
WHERE preflight = ? AND NOT stopped AND replicas ORDER BY name
"""
_IS_STARTING = """
SELECT 1 FROM replica p JOIN attempt a ON a.run = p.run AND a.attempt = 1 AND a.ended IS NULL
LEFT JOIN endpoint e ON e.session = a.session AND e.n = a.n
WHERE p.service = ? AND p.version = ? AND p.stopping IS NULL AND NOT coalesce(e.has_answered, 0)
"""


class Revision(Struct, frozen=True):
    number: int
    #: Such as `delay@3`, and the hash of its manifest; both are "" without a model.
    model: str
    manifest: str
    #: None while no replica answers.
    answers_since: int | None = None
    #: True if a worker is starting a replica for the first time.
    is_starting: bool = False
    has_own_program: bool = False


class Preflight(Struct, frozen=True):
    service: str
    live: Revision
    following: Revision
    #: As in `ControlUpdate`.
    step: int
    since: int
    token_number: int
    is_replayed: bool
    #: The workflow that has to succeed, or "".
    gate: str = ""
    #: As in `Service`.
    compares: bool = True
    max_disagreement: float | None = None
    #: True if the live version records its requests.
    is_recorded: bool = False
    #: True if there is a holdout that the replicas can't be asked to predict.
    is_scored_in_run: bool = False

    @property
    def key(self) -> str:
        """Differs for each try. It is also the `request` of the gate's run."""
        return _key(self.service, self.following.number, self.since)


class LiveModel(Struct, frozen=True):
    service: str
    version: int
    #: "" if the service has no model any more.
    manifest: str
    embeds: bool


def _key(service: str, version: int, since: int) -> str:
    return f"gate {service} {version} {since}"


def list_needless_gates(queries: RunQueries) -> list[tuple[str, str]]:
    """Returns the unfinished runs of gates whose preflight has ended, each with its service."""
    db = queries.database
    runs = db.query(
        "SELECT id, request FROM run WHERE state IN ('QUEUED', 'RUNNING', 'PAUSED')"
        " AND request GLOB 'gate *'"
    )
    # This is read second, so it has the preflight of a run that has just begun.
    pending = read_pending_keys(queries)
    return [
        (run, found[1])
        for run, key in runs
        if key not in pending and (found := re.fullmatch(r"gate (\S+) \d+ \d+", key))
    ]


def read_pending_keys(queries: RunQueries) -> set[str]:
    """Includes the preflights that pause while their service has no replicas."""
    sql = "SELECT name, version, step_since FROM service WHERE preflight = ?"
    return {_key(*row) for row in queries.database.query(sql, (PENDING,))}


def list_preflights(queries: RunQueries) -> list[Preflight]:
    return read_preflights(queries, _PENDING, PENDING)


def read_preflights(queries: RunQueries, sql: str, value: str) -> list[Preflight]:
    ledger, found = Definitions.of(queries), []
    for name, live, version, step, since, token_number in ledger.db.query(sql, (value,)):
        before, after = ledger.workflow(name, live), ledger.workflow(name, version)
        if before and after and after.service:
            found.append(
                Preflight(
                    name, read_revision(ledger, name, live), read_revision(ledger, name, version),
                    step, since, token_number, is_replayed(before, after), after.service.gate or "",
                    after.service.compares, after.service.max_disagreement,
                    is_recorded=bool(before.service and before.service.record),
                    is_scored_in_run=is_scored_in_run(ledger.db, before, after),
                )
            )  # fmt: skip
    return found


def read_revision(ledger: Definitions, name: str, version: int) -> Revision:
    workflow = ledger.workflow(name, version)
    return Revision(
        version,
        model_text(ledger.serve(name, version)),
        _find_manifest(ledger, name, version),
        answers_since=ledger.db.value(_ANSWERS_SINCE, (name, version)),
        is_starting=bool(ledger.db.value(_IS_STARTING, (name, version))),
        has_own_program=workflow is not None and workflow.tasks[0].model is not None,
    )


def _find_manifest(ledger: Definitions, name: str, version: int) -> str:
    action = ledger.serve(name, version)
    if action is None:
        return ""
    sql = "SELECT manifest FROM model_version WHERE model = ? AND version = ?"
    return ledger.db.value(sql, (action.model, action.version)) or ""


def list_live_models(queries: RunQueries) -> list[LiveModel]:
    """Returns the model that each service serves, or will serve first."""
    ledger = Definitions.of(queries)
    return [
        LiveModel(name, version, manifest, bool(embeds))
        for name, version, embeds in ledger.db.query(
            "SELECT name, iif(live, live, version), embeds FROM service ORDER BY name"
        )
        if (manifest := _find_manifest(ledger, name, version)) or embeds
    ]


def find_gate_run(queries: RunQueries, preflight: Preflight) -> tuple[str, str]:
    return find_keyed_run(queries, preflight.key)


def find_keyed_run(queries: RunQueries, key: str) -> tuple[str, str]:
    """Returns the id of the run with this request, and its state, which is "" before it exists."""
    run = run_id_of_key(key)
    while row := queries.database.one("SELECT request, state FROM run WHERE id = ?", (run,)):
        if row[0] == key:
            return run, row[1]
        run = next_run_id(run, key)  # A client has taken that id.
    return run, ""


def describe_preflight(queries: RunQueries, preflight: Preflight) -> str:
    """Returns what a version that answers is waiting for, as the end of a sentence."""
    run, state = find_gate_run(queries, preflight)
    if state:
        return f"waits for run {run} of its gate, {preflight.gate}"
    if preflight.is_scored_in_run:
        return describe_scoring(queries, preflight.following.model.partition("@")[0])
    return "is being tried before it gets requests"


def describe_scoring(queries: RunQueries, model: str, visible: Visible = ALL_NAMES) -> str:
    """Names the run, because lists leave it out."""
    run = queries.database.value(
        "SELECT id FROM run WHERE workflow = ? AND state IN ('QUEUED', 'RUNNING')"
        " ORDER BY seq DESC LIMIT 1",
        (holdout_workflow(model),),
    )
    advice = "see" if visible.has(holdout_workflow(model)) else "an admin can see why with"
    return "is waiting for its score" + (f": {advice} `grampus run explain {run}`" if run else "")


def is_held(queries: RunQueries, name: str, version: int) -> bool:
    """Returns True if replicas of a version get only the requests that name it."""
    row = queries.database.one(
        "SELECT live, version = ?1 AND preflight = ?2, embeds FROM service"
        " WHERE name = ?3 AND live NOT IN (0, ?1)",
        (version, PENDING, name),
    )
    if not row:
        return False
    live, is_pending, embeds = row
    ledger = Definitions.of(queries)
    has_other_model = model_text(ledger.serve(name, live)) != model_text(
        ledger.serve(name, version)
    )
    return bool(is_pending or (embeds and has_other_model))


def checks_answers(queries: RunQueries, name: str, version: int) -> bool:
    workflow = Definitions.of(queries).workflow(name, version)
    if workflow is None or workflow.service is None:
        return False
    return workflow.tasks[0].served is not None and workflow.service.checks_answers


def compares_answers(queries: RunQueries, name: str, version: int) -> bool:
    """Returns True if a version can be rejected for its answers."""
    is_waived = queries.database.value(
        "SELECT 1 FROM service WHERE name = ? AND version = ? AND preflight = ?",
        (name, version, WAIVED),
    )
    return not is_waived and checks_answers(queries, name, version)
