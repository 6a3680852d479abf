"""Tasks that check a condition repeatedly until it is met or their time limit is reached. Each
check is an attempt, and is called a look."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.run import TaskState
from grampus.domain.scalars.duration import UNITS
from grampus.domain.workflow import Task, Wait

#: The exit code by which an attempt reports that the condition is not met yet: EX_TEMPFAIL of
#: sysexits.h.
NOT_YET_EXIT = 75
#: Begins the stored reason of a task between two looks.
NOT_YET = "not yet"
#: Time limit of a task without `timeout`.
DEFAULT_LIMIT_MS = UNITS["d"]


#: Interval at which a `wait` checks for its file, and time after which it checks whether the file
#: still grows.
FILE_INTERVAL_MS, GROWTH_INTERVAL_MS = 30_000, 10_000
#: Name of the exception that an attempt reports if the file exists but may still grow.
STILL_GROWS = "StillGrows"


def poll_interval(task: Task) -> int | None:
    """Returns the time in ms between two looks; None for tasks that check no condition."""
    if task.poll is None and isinstance(task.action, Wait) and task.action.file is not None:
        return FILE_INTERVAL_MS
    return task.poll


def next_look(task: Task, exception: Sequence[str]) -> int:
    """Returns the time in ms until the next look of a task whose attempt has ended with
    `exception`."""
    if STILL_GROWS in exception:
        return GROWTH_INTERVAL_MS
    return poll_interval(task) or 0


def last_chance(task: Task, exception: Sequence[str], now: int, limit: int) -> int:
    """Returns the latest time for the next look. A new file takes two looks, so the first of them
    comes early enough before the time `limit`."""
    is_absent = isinstance(task.action, Wait) and STILL_GROWS not in exception
    early = limit - GROWTH_INTERVAL_MS
    return early if is_absent and now < early else limit


def describe_wait(task: Task) -> str:
    """Describes the condition for which a task waits, as the end of a sentence."""
    wait = task.action
    if not isinstance(wait, Wait):
        return ""
    if wait.until is not None:
        return f"until {wait.until}"
    if wait.period is not None:
        return f"for {wait.after}, period {wait.period}"
    if wait.after is not None and wait.tick is not None:
        return f"for {wait.after}, tick {wait.tick}"
    return f"for {wait.file or wait.after}"


def looking_limit(task: Task) -> int:
    """Returns the time limit of a task in ms. It applies to all looks together."""
    return DEFAULT_LIMIT_MS if task.timeout is None else task.timeout


def is_between_looks(state: TaskState, reason: str) -> bool:
    """Returns True if a task repeats because its condition isn't met yet, which is no failure."""
    return state == TaskState.RETRYING and reason.startswith(NOT_YET)
