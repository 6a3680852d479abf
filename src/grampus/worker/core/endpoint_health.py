"""Keeps the health of endpoints, and the changes of it that no server has acknowledged.

- An endpoint is ready after one good check, and not ready any more after `MAX_FAILURES` bad ones in
  a row, or as soon as another process has its port. While it does not answer it is checked often,
  at first every 50 ms.
- Each change has a number. The next process of the worker continues counting. A new reason why an
  endpoint does not answer is a change too, but at most once in `REASON_INTERVAL_MS`.
- Only time in which an endpoint was checked counts against its limits. So neither a suspended
  machine nor a restart of the worker ends an attempt.
"""

from __future__ import annotations

from dataclasses import dataclass

from grampus.domain.scalars.duration import format_duration
from grampus.protocol import EndpointHealth, Health
from grampus.worker.core.journal_state import EndpointRecord, HealthChanged
from grampus.worker.core.reports.repetitions import Repetitions

#: A ready endpoint stays ready until this many checks in a row have failed.
MAX_FAILURES = 3
#: An endpoint that does not answer is checked again after a tenth of the time for which it has not
#: answered, but not sooner than this.
MIN_CHECK_INTERVAL_MS = 50
#: At most this much of the time between two checks counts as time without an answer. A check takes
#: no longer.
MAX_COUNTED_GAP_MS = 15_000
#: An endpoint that does not answer is reported with the reason after this time. Most have answered
#: by then.
REASON_INTERVAL_MS = 10_000
#: Maximum length of a reason, in characters. So a message about all endpoints fits into a control
#: frame.
MAX_REASON_LENGTH = 300


@dataclass(slots=True)
class HealthState:
    """The health of one endpoint, according to its checks."""

    record: EndpointRecord
    #: Number of the last change; 0 before the first one.
    change: int = 0
    ready: bool = False
    #: Why it did not answer at the last change, or what was wrong although it did, or "".
    reason: str = ""
    #: Whether it was ever ready.
    has_answered: bool = False
    #: Result of the newest check: why it did not answer, or "".
    problem: str = ""
    #: Failed checks since the last good one.
    failures: int = 0
    #: For how long it has not answered, in ms, now and at the last change.
    silence: int = 0
    silence_at_change: int = 0
    #: Time of the newest check, or of the start, in ms since boot.
    checked: int = 0

    def apply_check(
        self, problem: str, ticks: int, is_foreign: bool = False, warning: str = ""
    ) -> bool:
        """Adds the result of a check that ended at `ticks`, in ms since boot. `problem`: why the
        endpoint did not answer, or "". `is_foreign`: another process listens on its port.
        `warning`: what else is wrong, which is reported at once. Returns True if its health has
        changed."""
        gap = min(max(0, ticks - self.checked), MAX_COUNTED_GAP_MS)
        self.checked, self.problem = ticks, problem[:MAX_REASON_LENGTH]
        if not problem:
            self.failures = self.silence = 0
            warning = warning[:MAX_REASON_LENGTH]
            return (not self.ready or warning != self.reason) and self._change(True, warning)
        self.failures += 1
        if self.failures > 1 or not self.has_answered:
            self.silence += gap
        if self.ready:
            return (is_foreign or self.failures >= MAX_FAILURES) and self._change(False, warning)
        is_news = _reason(warning, self.problem) != self.reason
        is_due = self.silence - self.silence_at_change >= REASON_INTERVAL_MS
        is_urgent = not self.reason.startswith(warning)
        return is_news and (is_due or is_urgent) and self._change(False, warning)

    def set_delay(self, reason: str) -> bool:
        """Records why it has not been started yet. Returns True if that is a change."""
        self.problem = reason[:MAX_REASON_LENGTH]
        return self.problem != self.reason and self._change(False)

    def set_stopping(self) -> bool:
        """Records that it will not answer any more. Returns True if that is a change."""
        self.problem = "its worker is stopping"
        return self.ready and self._change(False)

    def _change(self, ready: bool, warning: str = "") -> bool:
        self.change += 1
        self.ready, self.reason = ready, _reason(warning, self.problem)
        self.has_answered |= ready
        self.silence_at_change = self.silence
        return True

    def next_check(self) -> int:
        """Returns after how many ms to check again."""
        if self.ready:
            return self.record.every
        return min(self.record.every, max(MIN_CHECK_INTERVAL_MS, self.silence // 10))

    def failure(self) -> str:
        """Returns why the attempt has failed, or "" while it is within its limits."""
        limit = self.record.unhealthy_for if self.has_answered else self.record.ready_within
        if limit is None or self.silence < limit:
            return ""
        time = format_duration(limit)
        if self.has_answered:
            return f"it has not responded for {time} (unhealthy_for): {self.problem}"
        text = f"it did not respond within {time} of its start (ready_within): {self.problem}"
        if self.record.http is None and self.problem.endswith("the port in PORT"):
            text += ". If it needs no port, add `port: false`"
        return text


def _reason(warning: str, problem: str) -> str:
    return "; ".join(filter(None, (warning, problem)))[:MAX_REASON_LENGTH]


def last_change(n: int, state: HealthState) -> HealthChanged:
    """Returns the journal entry for the last change of endpoint `n`."""
    return HealthChanged(n, state.change, state.ready, state.reason, state.has_answered)


class HealthReports:
    """The endpoints whose last change no server has acknowledged."""

    def __init__(self) -> None:
        #: State of each of these endpoints, by attempt number.
        self.waiting: dict[int, HealthState] = {}
        self._repetitions = Repetitions()

    def add(self, n: int, state: HealthState, now: int) -> None:
        self.waiting[n] = state
        self._repetitions.add(n, now)

    def discard(self, n: int) -> None:
        """Removes `n`, if present: it is over, or its last change was acknowledged."""
        if self.waiting.pop(n, None) is not None:
            self._repetitions.discard(n)

    def acknowledge(self, n: int, change: int) -> None:
        """Removes `n` if `change` is its last one."""
        state = self.waiting.get(n)
        if state is not None and state.change <= change:
            self.discard(n)

    def collect_due(self, session: int, now: int) -> Health | None:
        """Returns the message with all changes that are to be sent now, or None."""
        due = self._repetitions.collect_due(now)
        states = [(n, self.waiting[n]) for n in due]
        if not states:
            return None
        return Health(
            session,
            [
                EndpointHealth(n, state.change, state.ready, state.record.port, state.reason)
                for n, state in states
            ],
        )

    def next_due(self, now: int) -> int:
        """Returns when the next change is to be sent. There must be one."""
        return self._repetitions.next_due(now)
