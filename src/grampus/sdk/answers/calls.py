"""The calls of dynamic runs."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct

from grampus.domain.run import TaskState


class Call(Struct, frozen=True, kw_only=True):
    """A call that the function of a dynamic workflow has made.

    `number`: its position among the run's calls, from 0.
    `name`: such as `fit.3`, for its log and its result. Timers are `sleep()`, and readings of the
        clock are `now()`.
    `line`: where it was made, such as `tune.py:14`.
    `arguments`: its arguments, abbreviated.
    `attempt`: the number of its latest attempt.
    `due`: when a timer ends.
    `sub_run`: the run that it has started, if it calls a workflow.
    """

    number: int
    name: str
    line: str
    arguments: str
    state: TaskState
    reason: str = ""
    attempt: int = 0
    started: datetime | None = None
    ended: datetime | None = None
    due: datetime | None = None
    sub_run: str | None = None
