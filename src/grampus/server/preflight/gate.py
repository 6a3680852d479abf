"""Starts the workflow that is a service's gate, and reads its result."""

from __future__ import annotations

import msgspec

from grampus.domain.params import resolve_params
from grampus.domain.run import FINAL_RUN, RunState
from grampus.domain.schedules.window import own_window
from grampus.errors import InvalidInput
from grampus.ledger.runs.commands import SubmitRun
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.queries.preflights import Preflight, find_gate_run
from grampus.server.preflight.rules import Verdict, refuse

#: The deadline of a gate that has no shorter `timeout`. It leaves time for a person's approval.
MAX_DAYS = 7


def follow_gate(queries: RunQueries, preflight: Preflight, now: int) -> Verdict | SubmitRun | None:
    """Returns the verdict, or the command that starts the run, or None while it is running."""
    run, state = find_gate_run(queries, preflight)
    if not state:
        return _start(queries, preflight, run, now)
    what = f"run {run} of its gate, {preflight.gate},"
    if state == RunState.SUCCEEDED:
        return Verdict(True, f"{what} succeeded")
    if state in FINAL_RUN:
        return refuse(preflight.service, f"{what} ended as {state}")
    if now - preflight.since > MAX_DAYS * 86_400_000:
        return refuse(preflight.service, f"{what} didn't end within {MAX_DAYS} days")
    return None


def _start(queries: RunQueries, preflight: Preflight, run: str, now: int) -> Verdict | SubmitRun:
    view = queries.workflow(preflight.gate)
    if view is None or view.definition.service is not None:
        return _cannot_start(preflight, "no such workflow is published")
    offered = {
        "service": preflight.service,
        "revision": preflight.following.number,
        "model": preflight.following.model,
        "live_model": preflight.live.model,
    }
    declared = view.definition.params
    given = {param.name: offered[param.name] for param in declared if param.name in offered}
    try:
        params = resolve_params(declared, given, own_window(view.definition, now).scope())
    except InvalidInput as error:
        return _cannot_start(preflight, str(error))
    encoded = msgspec.json.encode(params)
    return SubmitRun(now, run, preflight.gate, view.version, encoded, preflight.key, 0, now)


def _cannot_start(preflight: Preflight, why: str) -> Verdict:
    advice = f"Fix that, and run `grampus service rollout {preflight.service} retry`"
    return Verdict(False, f"its gate, {preflight.gate}, can't start: {why}", advice=advice)
