"""What a user can do about a wait or a problem. The console makes a button from it, and the command
line makes a hint."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from grampus.domain.health.condition import Condition

Kind = Literal[
    "retry-run", "stop-cleanup", "declare-lost",  # of a run
    "drain-worker",  # of a worker
    "show-ticks", "repair-dates",  # of a schedule
    "trust-clock",
]  # fmt: skip
_OF_CONDITIONS: dict[str, Kind] = {
    "worker_unreachable": "drain-worker",
    "worker_failing": "drain-worker",
    "skipped_ticks": "show-ticks",
    "unfinished_dates": "repair-dates",
    "clock_held": "trust-clock",
}


class UserAction(Struct, frozen=True):
    kind: Kind
    #: The run, worker or schedule.
    subject: str = ""
    task: str = ""


def action_for(condition: Condition) -> UserAction | None:
    kind = _OF_CONDITIONS.get(condition.kind)
    return None if kind is None else UserAction(kind, condition.subject)
