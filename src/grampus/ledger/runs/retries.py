"""Decides whether a failed task gets another attempt, and after which delay.

`apply/attempts` uses these functions. Their results for a released apply version must not change,
because all servers have to make the same decision.
"""

from __future__ import annotations

from grampus.domain.definition.polling import looking_limit, poll_interval
from grampus.domain.definition.retry_rule import Failure, asked_delay, covers
from grampus.domain.run import ELEMENT_FAILED, OUTPUT_NOT_KEPT, SECRET_IN_RESULT, AttemptState
from grampus.domain.workflow import Retry, Task
from grampus.ledger.runs.commands import ReportAttempt

#: The exceptions that are never retried.
_FINAL = (SECRET_IN_RESULT, OUTPUT_NOT_KEPT, ELEMENT_FAILED)


def may_retry(retry: Retry, command: ReportAttempt) -> bool:
    """Returns True if the failure may be retried."""
    failure = Failure(command.exit, command.exception, command.state == AttemptState.TIMED_OUT)
    return covers(retry, failure, _FINAL)


def least_delay(task: Task, command: ReportAttempt) -> int:
    """Returns the ms that a failed attempt has asked to wait."""
    return asked_delay(task.retry, command.exception)


def longest_delay(retry: Retry) -> int:
    """Returns the upper limit of `retry_delay` in ms."""
    return max(retry.delay, retry.max_delay)


def longest_wait(task: Task) -> int:
    """Returns the longest time in ms between two attempts of a task."""
    if task.airflow is not None and task.poll is not None:
        return max(longest_delay(task.retry), looking_limit(task))  # Each look sets the next time.
    after_crash = MAX_CRASH_DELAY_MS if task.nodes > 1 else 0
    return max(longest_delay(task.retry), poll_interval(task) or 0, after_crash)


#: Limits of the delay after a crash of an endpoint, in ms.
MIN_CRASH_DELAY_MS, MAX_CRASH_DELAY_MS = 1_000, 60_000


def crash_delay(crashes: int) -> int:
    """Returns the delay in ms before an endpoint starts again, after `crashes` crashes in a row (at
    least 1): 1 s, 2 s, 4 s, and so on up to a minute."""
    return min(MAX_CRASH_DELAY_MS, MIN_CRASH_DELAY_MS << min(crashes - 1, 10))


def retry_delay(retry: Retry, failures: int, salt: int) -> int:
    """Returns the delay in ms before the next try, after `failures` failures (at least 1).

    It calculates with integers, so that every server gets the same result. `salt` in [0, 2^32)
    replaces a random number."""
    factor = max(1000, round(retry.factor * 1000))
    wait, limit = retry.delay, longest_delay(retry)
    for _ in range(failures - 1):
        wait = wait * factor // 1000
        if wait >= limit or wait == 0:
            break
    wait = min(wait, limit)
    spread = wait * round(retry.jitter * 1000) // 1000
    return wait - spread * salt // 2**32
