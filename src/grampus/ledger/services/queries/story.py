"""Reads the story of a service: the changes by users, and the events of its newest replicas."""

from __future__ import annotations

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from grampus.domain.run import AttemptState
from grampus.domain.service import is_unavailable
from grampus.ledger.runs.events import (
    AttemptFinished,
    AttemptStarted,
    EndpointChanged,
    RunCancelling,
    ServiceChanged,
)
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.story import describe_end, span, with_reason
from grampus.ledger.services.queries.views import ServiceLine
from grampus.ledger.services.queries.wording import model_name, revision_name, reword
from grampus.ledger.services.reconcile import requester

#: Maximum number of runs that are read, and of their newest events.
MAX_RUNS = 50
MAX_EVENTS = 100
#: The events of runs that describe a replica. Other events add no information about it.
_RunEvent = AttemptStarted | EndpointChanged | AttemptFinished | RunCancelling
_KINDS = "'attempt.started', 'endpoint.changed', 'attempt.finished', 'run.cancelling'"
_RUN_DECODER = msgspec.json.Decoder(_RunEvent)
_SERVICE_DECODER = msgspec.json.Decoder(ServiceChanged)


def read_service_story(queries: RunQueries, name: str, limit: int) -> list[ServiceLine] | None:
    """Returns the newest lines of the story, in the order of their time. Returns None if there is
    no such service."""
    db = queries.database
    with db.transaction():
        first = db.value("SELECT first FROM service WHERE name = ?", (name,))
        if first is None:
            return None
        lines = [
            ServiceLine(revision, at, "", _describe_change(queries, _SERVICE_DECODER.decode(data)))
            for revision, at, data in db.query(
                "SELECT revision, at, data FROM service_event WHERE service = ?"
                " ORDER BY revision DESC LIMIT ?",
                (name, limit),
            )
        ]
        for run, version in db.query(
            # Earlier versions belong to a deleted service or workflow with the same name.
            "SELECT id, version FROM run WHERE workflow = ? AND version >= ?"
            " ORDER BY seq DESC LIMIT ?",
            (name, first, MAX_RUNS),
        ):
            lines += _run_lines(queries, name, run, version)
    return sorted(lines, key=lambda line: line.revision)[-limit:]


def _run_lines(queries: RunQueries, name: str, run: str, version: int) -> list[ServiceLine]:
    """All health checks that fail while an attempt starts share one line."""
    rows = queries.database.query(
        f"SELECT revision, at, data FROM event WHERE run = ? AND kind IN ({_KINDS})"
        " ORDER BY revision DESC LIMIT ?",
        (run, MAX_EVENTS),
    )
    has_model = bool(model_name(queries, name, version))
    lines: list[ServiceLine] = []
    is_starting, start_line = False, None
    for revision, at, data in reversed(rows):
        event = _RUN_DECODER.decode(data)
        if is_starting and isinstance(event, EndpointChanged) and not event.ready:
            if start_line is None:
                start_line = len(lines)
                lines.append(ServiceLine(revision, at, run, ""))
            lines[start_line] = replace(lines[start_line], text=_describe_start(event, has_model))
            continue
        if not isinstance(event, RunCancelling):
            is_starting, start_line = isinstance(event, AttemptStarted), None
        lines.append(ServiceLine(revision, at, run, _describe(queries, event, name, version)))
    return lines


def _describe_start(event: EndpointChanged, has_model: bool) -> str:
    """A server of models answers its health checks with 503 until the model is loaded."""
    if has_model and is_unavailable(event.reason):
        return f"replica is loading the model on {event.worker}"
    return with_reason(f"replica is not ready yet on {event.worker}", event.reason)


def _describe(queries: RunQueries, event: _RunEvent, name: str, version: int) -> str:
    """Returns the text for an event of a replica."""
    own = requester(name)
    match event:
        case AttemptStarted():
            revision = revision_name(queries, name, version)
            return f"attempt {event.attempt} starts on {event.worker}, {revision}"
        case EndpointChanged():
            answers = "responds" if event.ready else "does not respond"
            return with_reason(f"replica {answers} on {event.worker}", event.reason)
        case AttemptFinished():
            took = "" if event.took is None else f" after {span(event.took)}"
            if event.state == AttemptState.CANCELLED and own in event.error:
                return f"replica stopped on {event.worker}{took}"
            what = f"attempt {event.attempt} {event.state} on {event.worker}{took}"
            return what if own in event.error else with_reason(what, describe_end(event))
        case RunCancelling():
            if event.by.startswith(own):
                return f"replica is stopping: {reword(queries, name, event.by.removeprefix(own))}"
            return f"replica is cancelled by {event.by}"


def _describe_change(queries: RunQueries, change: ServiceChanged) -> str:
    """Returns the text for a change of the service."""
    reason = "" if change.reason is UNSET else change.reason
    count = "1 replica" if change.replicas == 1 else f"{change.replicas} replicas"
    revision = revision_name(queries, change.service, change.version)
    match change.change:
        case "rolled-back":
            return f"rollback by {change.by}: {reason}, as revision {change.version}"
        case "applied":
            return f"{revision} applied by {change.by}: {count} wanted"
        case "scaled" if change.reason:
            return f"scaled to {count}: {change.reason}"
        case "scaled":
            return f"scaled to {count} by {change.by}"
        case "restarted":
            return f"restarted by {change.by}: all replicas are replaced"
        case "stopped":
            return f"stopped by {change.by}: all replicas are ended"
        case "token":
            return f"token replaced by {change.by}"
        case "step":
            text = f"{revision} gets {change.share} % of requests"
            return with_reason(f"{text}, by {change.by}" if change.by else text, reason)
        case "checked":
            return f"{revision}: {reason}"
        case "warned":
            return f"{revision} goes live with a warning"
        case "admitted":
            return with_reason(f"{revision} is admitted", reason)
        case "spread":
            return f"one replica is replaced: {reason}"
        case "paused" | "resumed":
            return f"update {change.change} by {change.by}"
        case "rejected":
            text = f"{revision} rejected"
            return with_reason(f"{text} by {change.by}" if change.by else text, reason)
        case "errors":
            return f"callers get errors: {reason}"
        case "errors-ended":
            return with_reason("callers no longer get errors", reason)
        case "probation-passed":
            text = f"{revision} is no longer on probation"
            return with_reason(f"{text}, by {change.by}" if change.by else text, reason)
        case "probation-failed":
            return f"{revision} failed its probation: {reason}"
        case "updated":
            verb = "answers" if change.replicas == 1 else "answer"
            return f"update complete: {count} of {revision} {verb}"
        case other:
            return other
