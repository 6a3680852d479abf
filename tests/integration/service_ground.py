"""Workers that run the replicas of services, for tests without a scheduler."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec

from grampus.clock import SystemClock
from grampus.domain.run import AttemptState
from grampus.ledger.runs.commands import (
    BeginLeadership,
    OpenWorkerSession2,
    ReportAttempt,
    StartAttempts,
)
from grampus.ledger.services.commands import ReportHealth
from grampus.sdk.loading.yaml.file import read_yaml


def definition(text: str) -> dict[str, Any]:
    """Returns the definition of a service in YAML, as the API takes it."""
    (declared,), problems = read_yaml(text, "service.yaml")
    assert not problems
    found: dict[str, Any] = msgspec.json.decode(declared.workflow.content())
    return found


#: Has to come first: the other commands need it.


class Crew:
    """One worker. `do` applies a command, and returns its answer."""

    def __init__(self) -> None:
        self.epoch = self.session = 0
        self._change = 0

    def begin(self) -> list[Any]:
        """Returns the commands that begin a leadership and register the worker."""
        return [
            BeginLeadership(1, "n1", 1),
            OpenWorkerSession2(
                1, "w1", "i1", "m1", "b1", True, "default", 4, "f1", False, 50, 2**33, 4000
            ),
        ]

    def begun(self, answers: list[Any]) -> None:
        self.epoch, self.session = answers

    def start(self, run: str, attempt: int = 1) -> StartAttempts:
        return StartAttempts(_now(), self.epoch, self.session, run, [(0, attempt)])

    def health(self, n: int, ready: bool = True, reason: str = "") -> ReportHealth:
        self._change += 1
        return ReportHealth(
            _now(), self.session, n, self._change, ready, 20_000 + n, "127.0.0.1:1", reason
        )

    def end(
        self, n: int, state: AttemptState = AttemptState.FAILED, stderr: int = 0
    ) -> ReportAttempt:
        now = _now()
        return ReportAttempt(now, self.session, n, state, now, 1, "it broke", (), None, 0, stderr)


#: Far ahead, so that everything is due.
_now: Callable[[], int] = lambda: SystemClock().now() + 3_600_000  # noqa: E731
