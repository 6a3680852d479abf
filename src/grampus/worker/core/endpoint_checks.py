"""Handles the results of the health checks of endpoints.

The driver makes one check for each `CheckEndpoint`. After its result the core requests the next
one, as long as the endpoint runs. A change is written to the journal, and sent until a server
acknowledges it.
An endpoint that does not answer within its limits is ended, and its attempt has FAILED.
`endpoint_health` has the rules.
"""

from __future__ import annotations

from grampus.worker.core.attempt import Attempt, Stage
from grampus.worker.core.attempts import Attempts
from grampus.worker.core.endpoint_health import (
    MIN_CHECK_INTERVAL_MS,
    HealthState,
    last_change,
)
from grampus.worker.core.inputs import EndpointChecked, HealthAckReceived
from grampus.worker.core.instructions import CheckEndpoint, StepOutput


class EndpointChecks:
    def __init__(self, attempts: Attempts, step: StepOutput) -> None:
        self._attempts = attempts
        self._step = step
        self._is_stopping = False

    def on_delayed(self, n: int, reason: str) -> None:
        """Reports why an endpoint is not launched yet. No journal entry is needed, because the next
        process of the worker does not continue a preparation."""
        attempt = self._attempts.live.get(n)
        if attempt is None or attempt.health is None or attempt.stage is not Stage.PREPARING:
            return
        if attempt.health.set_delay(reason):
            self._attempts.health_reports.add(n, attempt.health, self._step.now)

    def on_started(self, attempt: Attempt, health: HealthState) -> None:
        """Begins to check an endpoint that runs."""
        health.checked = attempt.ticks
        after = MIN_CHECK_INTERVAL_MS if health.record.listens else health.record.every
        self._step.add(CheckEndpoint(attempt.n, health.record, after))

    def on_checked(self, checked: EndpointChecked) -> None:
        attempt = self._attempts.live.get(checked.n)
        if attempt is None or attempt.health is None or attempt.stage is not Stage.RUNNING:
            return
        if attempt.end_reason is not None or self._is_stopping:
            return  # It ends, so it need not answer any more.
        health = attempt.health
        if health.apply_check(checked.problem, checked.ticks, checked.is_foreign, checked.warning):
            self._report(attempt, health)
        if failure := health.failure():
            self._attempts.request_end(attempt, failure, failed=True)
        else:
            self._step.add(CheckEndpoint(attempt.n, health.record, health.next_check()))

    def _report(self, attempt: Attempt, health: HealthState) -> None:
        """Reports a change."""
        self._step.record(last_change(attempt.n, health))
        if not attempt.start_reported:
            # A server should learn of the start first.
            self._attempts.start_reports.make_due(attempt.n, self._step.now)
        self._attempts.health_reports.add(attempt.n, health, self._step.now)

    def on_stopping(self) -> None:
        """Reports that no endpoint will answer any more, so that no requests are sent to them."""
        self._is_stopping = True
        for attempt in self._attempts:
            if attempt.health is not None and attempt.health.set_stopping():
                self._report(attempt, attempt.health)

    def report_all(self) -> None:
        """Reports the last change of all endpoints, because a server has registered the worker
        again, or because they have another address."""
        for attempt in self._attempts:
            health = attempt.health
            if health is not None and health.change and attempt.stage is Stage.RUNNING:
                self._attempts.health_reports.add(attempt.n, health, self._step.now)

    def on_ack(self, ack: HealthAckReceived) -> None:
        if ack.session == self._attempts.session:
            for n, change in ack.done:
                self._attempts.health_reports.acknowledge(n, change)
