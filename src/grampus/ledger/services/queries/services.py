"""Queries about services and endpoints. Run them with `RunReaders.query`, such as `await
readers.query(read_service, "dashboard")`.
"""

from __future__ import annotations

from itertools import groupby
from typing import Any, NamedTuple

import msgspec

from grampus.domain.model import ModelReference
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import TaskState
from grampus.domain.service import ReplicaState, is_replayed, revision_text
from grampus.domain.workbench import is_interpreter, setup_in
from grampus.domain.workflow import Task
from grampus.ledger.access.queries import has_users
from grampus.ledger.datasets.records import read_recording
from grampus.ledger.models.followed import (
    explain_unfollowed,
)
from grampus.ledger.models.rejections import Definitions, list_rejections, model_text
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.exposure import REFUSAL
from grampus.ledger.services.queries.exposure import why_stopped
from grampus.ledger.services.queries.preflights import (
    compares_answers,
    describe_preflight,
    is_held,
    list_preflights,
)
from grampus.ledger.services.queries.requests import list_probations, list_retiring
from grampus.ledger.services.queries.scaling import describe_scaling, list_scaled
from grampus.ledger.services.queries.second_opinions import has_repeated_steps, has_second_opinions
from grampus.ledger.services.queries.standbys import is_untried, list_standbys
from grampus.ledger.services.queries.views import (
    EndpointView,
    ModelUserView,
    Probation,
    ReplicaView,
    RetiringReplica,
    RolledBackView,
    ServiceView,
    UpdateInStep,
    UpdateView,
    Wanted,
)
from grampus.ledger.services.queries.wording import model_name, reword
from grampus.ledger.services.steps import overridable_rejection, share_of

_SERVICE = """
SELECT name, version, live, replicas, stopped, updating, failing, applied_at, token_number,
    step, step_since, paused, rejected, errors
FROM service
"""
#: `a` is the last attempt, `s` its worker, `b` the attempt before it.
_REPLICA = """
SELECT p.service, p.run, p.version, p.outdated, p.stopping, r.reason, r.created, t.state, t.reason,
    t.attempt, a.started, a.ended, s.name, s.silent, s.draining, s.draining_since, e.ready,
    e.has_answered, e.since, e.reason, CASE WHEN t.failures > 0 THEN b.error END,
    CASE WHEN t.failures > 0 THEN (
        SELECT min(f.ended) FROM attempt f WHERE f.run = p.run AND f.task = 0
        AND f.attempt > t.attempt - t.failures - (a.ended IS NULL)
    ) END
FROM replica p JOIN run r ON r.id = p.run JOIN task_run t ON t.run = p.run AND t.idx = 0
LEFT JOIN attempt a ON a.run = p.run AND a.task = 0 AND a.attempt = t.attempt
LEFT JOIN session s ON s.id = a.session
LEFT JOIN endpoint e ON e.session = a.session AND e.n = a.n
LEFT JOIN attempt b ON b.run = p.run AND b.task = 0 AND b.attempt = t.attempt - 1
"""
#: The last but one column is the step for replicas of the next version, or -1 if that was rejected.
_ENDPOINT = """
SELECT e.run, r.workflow, r.version, coalesce(p.version, r.version), r.params, s.name,
    s.silent IS NOT NULL, e.session, e.n, e.port, e.relay, a.token, coalesce(v.token_number, 0),
    CASE WHEN p.version = v.version AND v.live NOT IN (0, v.version) THEN
    CASE WHEN v.rejected IS NULL THEN v.step ELSE -1 END
ELSE 0 END, p.leaving IS NOT NULL
FROM endpoint e JOIN run r ON r.id = e.run JOIN session s ON s.id = e.session
JOIN attempt a ON a.session = e.session AND a.n = e.n
LEFT JOIN service v ON v.name = r.workflow
LEFT JOIN replica p ON p.service = r.workflow AND p.run = e.run
WHERE e.key IS NOT NULL ORDER BY e.session, e.n
"""
#: Also reads since when a replica of the next version answers.
_ANSWERS_SINCE = """
SELECT min(e.since) FROM replica p JOIN endpoint e ON e.run = p.run
WHERE p.service = ? AND p.version = ? AND e.key IS NOT NULL
"""
_UPDATE = """
SELECT v.name, v.version, v.live, v.step, v.step_since, v.paused, (
    SELECT min(e.since) FROM replica p JOIN endpoint e ON e.run = p.run
    WHERE p.service = v.name AND p.version = v.version AND e.key IS NOT NULL
)
FROM service v WHERE v.step AND v.updating AND NOT v.stopped ORDER BY v.name
"""


class _Shared(NamedTuple):
    """What is read once for all services."""

    #: See `_rejections`.
    rejections: dict[str, str]
    #: By run.
    retiring: dict[str, RetiringReplica]
    #: The live versions that are on probation, by service.
    probations: dict[str, Probation]
    #: What the versions in their preflight wait for, by service.
    preflights: dict[str, str]


def _read_shared(queries: RunQueries) -> _Shared:
    return _Shared(
        _rejections(queries),
        {each.run: each for each in list_retiring(queries)},
        {each.service: each for each in list_probations(queries) if each.is_live},
        {each.service: describe_preflight(queries, each) for each in list_preflights(queries)},
    )


def list_services(queries: RunQueries) -> list[ServiceView]:
    """Returns all services by name. Services of Grampus itself have a dot in their names."""
    db = queries.database
    with db.transaction():
        rows = db.query(f"{_REPLICA} ORDER BY p.service, r.seq DESC")
        members = {name: list(group) for name, group in groupby(rows, lambda row: row[0])}
        rows = db.query(f"{_SERVICE} ORDER BY name")
        shared = _read_shared(queries)
        return [_service(queries, row, members.get(row[0], []), shared) for row in rows]


def read_service(queries: RunQueries, name: str) -> ServiceView | None:
    """Returns the service with its members, or None."""
    db = queries.database
    with db.transaction():
        row = db.one(f"{_SERVICE} WHERE name = ?", (name,))
        if row is None:
            return None
        replicas = db.query(f"{_REPLICA} WHERE p.service = ? ORDER BY r.seq DESC", (name,))
        return _service(queries, row, replicas, _read_shared(queries))


def _rejections(queries: RunQueries) -> dict[str, str]:
    """Returns why services do not serve the version of their alias, by service."""
    ledger = Definitions.of(queries)
    found = {each.service: each.text for each in list_rejections(ledger)}
    for user in list_model_users(queries) if has_users(queries) else ():
        if user.alias and ledger.named_by(user.model, user.alias) != user.version:
            alias = ModelReference(user.model, user.alias)
            if why := explain_unfollowed(queries.database, alias, user.service):
                found[user.service] = f"{why}, and applies the service again"
    return found


def list_endpoints(queries: RunQueries) -> list[EndpointView]:
    """Returns all endpoints that answer and are in use."""
    found, standbys = [], list_standbys(queries)
    for row in queries.database.query(_ENDPOINT):
        (
            run, workflow, its_version, version, params, worker, silent, session, n, port, relay,
            token, number, step, is_leaving,
        ) = row  # fmt: skip
        if is_leaving and standbys.get(workflow) != run:
            continue
        graph = queries.graph(workflow, its_version)
        assert graph is not None
        endpoint = graph.tasks[0].endpoint
        assert endpoint is not None
        if not endpoint.port:
            continue
        service = graph.workflow.service
        is_replica = service is not None
        # A replica stays when only the settings of its service change.
        current = (queries.graph(workflow, version) or graph).workflow
        settings = current.service
        share = 0 if step < 0 else None if service is None else share_of(service, step)
        if share is None and is_replica and is_untried(queries, workflow, version):
            share = 100
        found.append(
            EndpointView(
                run=run, workflow=workflow, version=version,
                name=run if is_replica else str(msgspec.json.decode(params)["id"]),
                worker=worker, session=session, n=n, port=port, relay=relay, token=token,
                token_number=number, strip_path=endpoint.strip_path, repeat=endpoint.repeat,
                unreachable=bool(silent), share=share, model=_model_of(graph.tasks[0]),
                owner=setup_in(params).person if is_interpreter(workflow) else "",
                concurrency=0 if settings is None else settings.concurrency or 0,
                has_own_program=graph.tasks[0].model is not None,
                is_held=is_replica and is_held(queries, workflow, version),
                compares_answers=share is not None and compares_answers(queries, workflow, version),
                record=read_recording(queries, workflow) if is_replica else None,
                model_text=model_text(graph.tasks[0].served),
                is_replayed=is_replayed(current, current), is_standby=bool(is_leaving),
            )
        )  # fmt: skip
    return found


def list_model_users(queries: RunQueries) -> list[ModelUserView]:
    """Returns the services that answer requests with a model, by name."""
    found, ledger = [], Definitions.of(queries)
    scaled = {each.name for each in list_scaled(queries)}
    for name, version, live, runs in queries.database.query(
        "SELECT DISTINCT v.name, v.version, v.live, v.replicas AND NOT v.stopped FROM service v"
        " JOIN workflow_version w ON w.name = v.name AND w.version IN (v.version, v.live)"
        " WHERE instr(w.content, ?) ORDER BY v.name",
        (b'"type":"serve"',),
    ):
        new = ledger.serve(name, version)
        old = ledger.serve(name, live) if runs or name in scaled else None
        if new is not None:
            serving = old.version if old and old.model == new.model else None
            found.append(ModelUserView(new.model, name, new.version or 0, new.alias, serving))
        if old is not None and (new is None or new.model != old.model):
            found.append(ModelUserView(old.model, name, old.version or 0, None, old.version))
    return found


def _model_of(task: Task) -> int:
    return 0 if task.served is None else task.served.version or 0


def list_updates(queries: RunQueries) -> list[UpdateInStep]:
    """Returns the unfinished updates in steps."""
    found = []
    for name, version, live, step, since, paused, answers_since in queries.database.query(_UPDATE):
        graph = queries.graph(name, version)
        if graph is None or graph.workflow.service is None or is_held(queries, name, version):
            continue
        rules = graph.workflow.service.update
        assert rules is not None
        began = None if answers_since is None else max(since, answers_since)
        is_repeated = step == 1 and has_repeated_steps(queries, name, version)
        live_since = queries.database.value(_ANSWERS_SINCE, (name, live)) if is_repeated else 0
        began = began and max(began, live_since or 0)
        compares = compares_answers(queries, name, version)
        found.append(
            UpdateInStep(
                name, version, live, step, since, bool(paused), rules, began, compares,
                has_second_opinions=has_second_opinions(queries, name, version),
                is_repeated=is_repeated, awaits_live=live_since is None,
            )
        )  # fmt: skip
    return found


def list_wanted(queries: RunQueries) -> dict[str, Wanted]:
    """Returns the requested number of replicas of each service; None for a stopped service."""
    rows = queries.database.query("SELECT name, replicas, stopped FROM service ORDER BY name")
    fixed = {name: None if stopped else replicas for name, replicas, stopped in rows}
    return fixed | {each.name: each for each in list_scaled(queries)}


def _service(
    queries: RunQueries,
    row: tuple[Any, ...],
    replicas: list[tuple[Any, ...]],
    shared: _Shared,
) -> ServiceView:
    (
        name, version, live, wanted, stopped, updating, failing, applied_at, token_number, step,
        since, paused, rejected, errors,
    ) = row  # fmt: skip
    rejections, probation = shared.rejections, shared.probations.get(name)
    scaled = next(iter(list_scaled(queries, name)), None)
    replicas = [_show_leaving(replica, shared.retiring) for replica in replicas]
    members = tuple(_replica(queries, replica) for replica in replicas)
    model, live_model = model_name(queries, name, version), model_name(queries, name, live)
    newest, rolled_back = revision_text(version, model), _rolled_back(queries, name, version)
    action = Definitions.of(queries).serve(name, version)
    ready = [m for m in members if m.state == ReplicaState.READY]
    why = next((m.reason for m in members if m.state in _NOT_READY and m.reason), "")
    note = why or next((m.reason for m in ready if m.reason), "")
    update = _update(queries, name, version, step, since, bool(paused)) if updating else None
    if stopped and (refusal := why_stopped(queries, name)):
        note, rejected = f"stopped, because {newest} was rejected: {refusal}", refusal
    elif stopped:
        note = "stopped"
    elif rejected is not None:
        note = f"{newest} was rejected: {rejected}"
    elif name in shared.preflights and any(m.version == version for m in ready):
        note, update = f"{newest} {shared.preflights[name]}", None
    elif update is not None and update.share < 100:
        note = f"{newest} gets {update.share} % of requests" + ", paused" * update.paused
        if not any(m.version == version for m in ready):
            reasons = [m.reason for m in members if m.version == version and m.state in _NOT_READY]
            note = f"{newest}: {next(filter(None, reasons), 'does not respond yet')}"
    elif updating:
        current = {replica[1] for replica in replicas if replica[2] == version and not replica[3]}
        count = sum(m.run in current for m in ready)
        is_back = rolled_back is not None and live != version
        what = f"rolling back, {rolled_back.change}" if rolled_back and is_back else newest
        note = f"{what}: {count} of {wanted} ready" + (why and f": {why}")
    elif not note and name in rejections:
        note = rejections[name]
    elif not note and probation is not None:
        note = f"on probation until it has had {probation.rules.least} requests"
    elif not note and len(ready) == len(members) > 1:
        note = _crowding(queries, name, version, {m.worker for m in ready})
    if errors:
        note = f"callers get errors: {errors}" + (note and f"; {note}")
    return ServiceView(
        name=name, version=version, live=live, replicas=wanted, stopped=bool(stopped),
        ready=sum(map(_answers, replicas)), restarts=sum(map(_restarts, replicas)),
        updating=bool(updating and not stopped), failing=bool(failing and not stopped), note=note,
        applied_at=applied_at, token_number=token_number,
        workers=tuple(dict.fromkeys(m.worker for m in members if m.worker)), members=members,
        update=update, rejected=rejected or "", model=model, live_model=live_model,
        alias=f"{action.model}@{action.alias}" if action and action.alias else "",
        alias_rejected=rejections.get(name, ""), rolled_back=rolled_back,
        scaling="" if scaled is None else describe_scaling(scaled), errors=errors or "",
        probation=0 if probation is None else probation.previous,
        has_port=_has_port(queries, name, live or version),
        actions=_ways_out(queries, name) if rejected or name in rejections else (),
    )  # fmt: skip


def _ways_out(queries: RunQueries, name: str) -> tuple[str, ...]:
    if overridable_rejection(queries.database, name):
        return "retry", "finish"
    return ("retry",)


def _has_port(queries: RunQueries, name: str, version: int) -> bool:
    graph = queries.graph(name, version)
    return graph is None or all(task.endpoint.port for task in graph.tasks if task.endpoint)


def _show_leaving(row: tuple[Any, ...], leaving: dict[str, RetiringReplica]) -> tuple[Any, ...]:
    """Returns the row of a replica. To users, one that is leaving is already stopping."""
    if (retiring := leaving.get(row[1])) is None:
        return row
    reason = "is finishing its open requests"
    if retiring.is_standby:
        reason = "answers if the new version fails, until its probation ends"
    return (*row[:4], retiring.since, reason, *row[6:])


def _rolled_back(queries: RunQueries, name: str, version: int) -> RolledBackView | None:
    row = queries.database.one(
        "SELECT change, at, author FROM service_withdrawn WHERE service = ? AND restored = ?",
        (name, version),
    )
    return RolledBackView(*row) if row else None


def _update(
    queries: RunQueries, name: str, version: int, step: int, since: int, paused: bool
) -> UpdateView | None:
    graph = queries.graph(name, version) if step else None
    service = None if graph is None else graph.workflow.service
    if service is None or service.update is None:
        return None
    return UpdateView(step, service.update.steps, since, paused)


def _crowding(queries: RunQueries, name: str, version: int, workers: set[str]) -> str:
    """Returns a note if all replicas are on one worker although another one has room for some, or
    "". This happens after the other worker was drained or lost, because replicas that answer do not
    move."""
    graph = queries.graph(name, version)
    if len(workers) > 1 or graph is None:
        return ""
    (worker,), needs = workers, graph.endpoints[0]
    other = queries.database.value(
        "SELECT 1 FROM session WHERE ended IS NULL AND silent IS NULL AND draining = 0 AND grp = ?"
        " AND running_endpoints < endpoints AND memory >= ? AND processors >= ? AND name != ?",
        (graph.tasks[0].group, needs.memory, needs.cpu, worker),
    )
    if other is None:
        return ""
    return f"all replicas are on {worker}: grampus service restart {name} can spread them"


_NOT_READY = (ReplicaState.STARTING, ReplicaState.UNHEALTHY)


def _answers(row: tuple[Any, ...]) -> bool:
    """Returns True for a replica that answers, even if its worker is draining."""
    stopping, started, ended, silent, ready = row[4], row[10], row[11], row[13], row[16]
    is_live = started is not None and ended is None
    return is_live and stopping is None and silent is None and bool(ready)


def _restarts(row: tuple[Any, ...]) -> int:
    """Returns how many attempts of a replica were or will be followed by another one."""
    attempt, started, ended = row[9:12]
    return int(attempt) - (started is not None and ended is None)


def _replica(queries: RunQueries, row: tuple[Any, ...]) -> ReplicaView:
    (
        name, run, version, _, stopping, run_reason, created, task_state, task_reason, attempt,
        started, ended, worker, silent, draining, draining_since, ready, has_answered, changed,
        health, failure, failed_since,
    ) = row  # fmt: skip
    is_live = started is not None and ended is None
    state, since, reason = ReplicaState.STARTING, created, "waits for a worker"
    if stopping is not None:
        state, since, reason = ReplicaState.STOPPING, stopping, run_reason
        reason = reword(queries, name, reason)
    elif is_live and silent is not None:
        state, since, reason = ReplicaState.MOVING, silent, f"worker {worker} is unreachable"
    elif is_live and draining:
        state, reason = ReplicaState.MOVING, f"worker {worker} is draining"
        since = started if draining_since is None else max(started, draining_since)
    elif is_live and ready:
        state, since, reason = (
            ReplicaState.READY,
            changed,
            health.replace(ReasonCode.EXPOSED.text(), REFUSAL),
        )
    elif is_live:
        state = ReplicaState.UNHEALTHY if has_answered else ReplicaState.STARTING
        since, reason = changed or started, health or "does not respond yet"
        if failure and not has_answered:
            reason += f"; before, it ended: {failure}"
    elif ended is not None:
        since, reason = ended, task_reason if task_state == TaskState.RETRYING else reason
    is_missing = stopping is None and not _answers(row)
    return ReplicaView(
        run=run, version=version, state=state, worker=worker if is_live else "", attempt=attempt,
        created=created, since=since, reason=reason,
        down_since=min(since, failed_since or since) if is_missing else None,
        model=model_name(queries, name, version),
    )  # fmt: skip
