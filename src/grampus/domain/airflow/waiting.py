"""How a try of an Airflow task continues in further attempts, and how many may wait on a worker."""

from __future__ import annotations

from typing import Literal

from grampus.domain.workflow import Task

#: What the next attempt does: it starts the operator again, runs its trigger, or resumes it.
#: With "", the operator's code is running, so the try ends with this attempt.
Phase = Literal["", "start", "trigger", "resume"]
#: What a deferred task still counts for: its pool, and `max_active_tis_per_dag` or `_dagrun`.
Held = Literal["pool", "limits"]
#: The most characters that an attempt can leave for the next one.
MAX_STATE = 200_000
#: This is above all other priorities, so nothing takes the places that a try holds.
HOLDING_PRIORITY = 10_000
#: The bounds of `max_waiters`.
MIN_WAITERS, MAX_WAITERS = 32, 320
#: About three times what a fork takes (`benchmarks/airflow_waiting.py`).
_MEMORY_PER_WAITER = 80 * 2**20


def frees_slots(task: Task) -> bool:
    """See `facts.Settings`."""
    return task.airflow is not None and task.airflow.settings.get("frees_slots") is True


def is_holding(priority: int) -> bool:
    """`priority` includes the run's priority."""
    return priority > HOLDING_PRIORITY // 2


def max_waiters(slots: int, memory: int) -> int:
    """Returns how many Airflow tasks a worker runs beside its slots. `memory` is in bytes."""
    return min(max(memory // _MEMORY_PER_WAITER, slots, MIN_WAITERS), MAX_WAITERS)


def lasting_waiters(slots: int, memory: int) -> int:
    """Returns how many of those stay. The other places are for tasks that take turns."""
    return max_waiters(slots, memory) * 3 // 4
