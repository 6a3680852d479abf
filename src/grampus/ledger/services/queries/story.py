"""Reads the story of a service: the changes by users, and the events of its newest replicas."""

from __future__ import annotations

import msgspec
from msgspec import UNSET

from grampus.domain.run import AttemptState
from grampus.ledger.apply_versions import SERVICE_VERSION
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
from grampus.ledger.services.queries.wording import revision_name, reword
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
    if not queries.has_version(SERVICE_VERSION):
        return None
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
            lines += _run_lines(queries, name, run, version, min(limit, MAX_EVENTS))
    return sorted(lines, key=lambda line: line.revision)[-limit:]


def _run_lines(
    queries: RunQueries, name: str, run: str, version: int, limit: int
) -> list[ServiceLine]:
    return [
        ServiceLine(revision, at, run, _describe(queries, _RUN_DECODER.decode(data), name, version))
        for revision, at, data in queries.database.query(
            f"SELECT revision, at, data FROM event WHERE run = ? AND kind IN ({_KINDS})"
            " ORDER BY revision DESC LIMIT ?",
            (run, limit),
        )
    ]


def _describe(queries: RunQueries, event: _RunEvent, name: str, version: int) -> str:
    """Returns the text for an event of a replica."""
    own = requester(name)
    match event:
        case AttemptStarted():
            revision = revision_name(queries, name, version)
            return f"attempt {event.attempt} starts on {event.worker}, {revision}"
        case EndpointChanged():
            answers = "responds" if event.ready else "does not respond"
            return with_reason(f"{answers} on {event.worker}", event.reason)
        case AttemptFinished():
            took = "" if event.took is None else f" after {span(event.took)}"
            if event.state == AttemptState.CANCELLED and own in event.error:
                return f"stopped on {event.worker}{took}"
            what = f"attempt {event.attempt} {event.state} on {event.worker}{took}"
            return what if own in event.error else with_reason(what, describe_end(event))
        case RunCancelling():
            if event.by.startswith(own):
                return f"is ended: {reword(queries, name, event.by.removeprefix(own))}"
            return f"is ended by {event.by}"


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
            return f"complete: {count} of {revision} {verb}"
        case other:
            return other
