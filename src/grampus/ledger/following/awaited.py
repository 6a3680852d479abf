"""The answer to whether a wait for another workflow is over."""

from __future__ import annotations

from typing import Literal, NamedTuple

from grampus.domain.schedules.needs import Need


class Awaited(NamedTuple):
    """The outcome of the awaited tick: `done`, `later`, or `fail` if it can never succeed."""

    outcome: Literal["done", "fail", "later"]
    #: What the task waits for, why it fails, or why it succeeds although the tick has not.
    reason: str = ""
    #: The run of the tick if it has not ended or has failed, or "".
    run: str = ""
    #: The backfill that is going to start the run of the tick, or "".
    backfill: str = ""
    #: The ticks that the task waits for; None if there are none.
    need: Need | None = None
    #: For the waiting run, if the wait is done.
    warning: str = ""
    #: Without a `run`: the workflow that has to start the awaited one.
    caller: str = ""
