"""Starts the run of a workflow for each notification, with the alerts as its param `alert`.

The run has the window of the run that the first alert is about. If no alert is about a run, its
tick is the present time.

The id of the run is derived from that of the notification, so a repeated try starts no second run.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

import msgspec

from grampus.clock import Clock
from grampus.domain.params import resolve_params
from grampus.domain.schedules.window import Window, own_window, passed_window
from grampus.errors import GrampusError
from grampus.ids import next_run_id, run_id_of_key
from grampus.ledger.alerts.commands import ALERT_PARAM, ALERT_REQUEST
from grampus.ledger.alerts.subjects import SERVICE, UPDATE
from grampus.ledger.alerts.views import AlertView
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import Refusal, SubmitRun
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.queries.windows import find_window
from grampus.ledger.windows.commands import with_window
from grampus.scheduler.core.notifications import TryResult
from grampus.server.alerts.message import Message, to_document

#: Maximum number of alerts that a run gets with all fields, so that they fit into its params.
MAX_LISTED = 15


class AlertRuns:
    """Runs of workflows that handle alerts. The methods run on the event loop."""

    def __init__(self, proposer: Proposer, reads: RunReaders, clock: Clock) -> None:
        self._proposer = proposer
        self._reads = reads
        self._clock = clock

    async def start(self, workflow: str, message: Message) -> TryResult:
        """Starts the run, unless an earlier try has done it."""
        try:
            view = await self._reads.query(RunQueries.workflow, workflow)
            if view is None or view.definition.service is not None:
                return TryResult(f"there is no workflow {workflow}")
            definition, now = view.definition, self._clock.now()
            # A workflow without that param is started, too.
            has_param = any(param.name == ALERT_PARAM for param in definition.params)
            windows = await self._reads.query(_read_windows, message.alerts[:MAX_LISTED])
            given = {ALERT_PARAM: _document(message, windows)} if has_param else {}
            passed = next(filter(None, windows), None)
            if passed is not None:
                window = passed_window(passed, definition)
            else:
                passed, window = None, own_window(definition, now)
            params = await asyncio.to_thread(
                resolve_params, definition.params, given, window.scope()
            )
            run = await self._reads.query(_find_run_id, message.id)
            submit = SubmitRun(
                now, run, workflow, view.version,
                msgspec.json.encode(params), f"{ALERT_REQUEST}{message.id}", 0, now,
            )  # fmt: skip
            command = submit if passed is None else with_window(submit, window)
            (answer,) = await self._proposer.propose(command)
        except GrampusError as error:
            return TryResult(str(error))
        return TryResult(answer.reason if isinstance(answer, Refusal) else "")


def _find_run_id(queries: RunQueries, message: str) -> str:
    """Returns the id of the run for a message. It is the same in each try, and skips the ids that
    clients have taken."""
    run, request = run_id_of_key(message), f"{ALERT_REQUEST}{message}"
    sql = "SELECT 1 FROM run WHERE id = ? AND request != ?"
    while queries.database.one(sql, (run, request)):
        run = next_run_id(run, request)
    return str(run)


def _read_windows(queries: RunQueries, alerts: Sequence[AlertView]) -> list[Window | None]:
    """Returns the window of the run that each alert is about, or None. Replicas have none."""
    return [
        None if alert.subject in (SERVICE, UPDATE) else find_window(queries, alert.run)
        for alert in alerts
    ]


def _document(message: Message, windows: Sequence[Window | None]) -> dict[str, Any]:
    """Returns what a webhook gets, with the `tick` of its run in each alert."""
    document = to_document(message, MAX_LISTED)
    for alert, window in zip(document["alerts"], windows, strict=True):
        alert["tick"] = None
        if window is not None:
            scope = window.scope()
            alert["tick"] = {name: str(scope[name]) for name in ("date", "start", "end", "tz")}
    return document
