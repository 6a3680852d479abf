"""Runs the trigger of a deferred task. It works with Airflow 2 and 3, and imports neither."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.domain.airflow.dates import to_ms
from grampus.domain.airflow.facts import Settings, name_of
from grampus.domain.airflow.tasks import plain_name
from grampus.domain.airflow.waiting import Held
from grampus.domain.definition.polling import NOT_YET_EXIT
from grampus.tasks.airflow import library
from grampus.tasks.airflow.engine.attempt import Attempt
from grampus.tasks.airflow.engine.deferral import Deferral, HandedOver, pass_on, stay
from grampus.tasks.airflow.engine.term_watch import cancelling_on_term

#: On a crowded worker, turns get longer, because a trigger may sleep before it first checks.
TURNS_S = (5, 20, 80, 160)
PAUSE_MS = 30_000
_LAST_CHECK_S = 3
_TIMERS = (
    "airflow.triggers.temporal.DateTimeTrigger",
    "airflow.providers.standard.triggers.temporal.DateTimeTrigger",
)


class TriggerTimeout(Exception):
    """Unlike a TimeoutError, it never comes from the trigger itself."""


def moment_of(trigger: str, read_arguments: Callable[[], Mapping[str, Any]]) -> int:
    return to_ms(read_arguments()["moment"]) if trigger in _TIMERS else 0


def held_by(task: Any, settings: Settings) -> tuple[Held, ...]:
    """Returns what Airflow's scheduler counts a deferred task for."""
    pool: tuple[Held, ...] = ("pool",) if plain_name(task.pool) in settings.include_deferred else ()
    has_limit = task.max_active_tis_per_dag or task.max_active_tis_per_dagrun
    is_old = library.is_before(3, 2) or library.version() in ("3.2.0", "3.2.1")
    return (*pool, "limits") if has_limit and not is_old else pool


async def first_event(
    trigger: Any, deferral: Deferral, attempt: Attempt, on_cancel: Callable[[], None] = lambda: None
) -> Any:
    """Raises TriggerTimeout, CancelledError after TERM, and whatever the trigger raises."""
    turn, is_cancelled = None, False
    if attempt.is_crowded and not deferral.holds:
        seconds = TURNS_S[min(deferral.turns, len(TURNS_S) - 1)]
        turn = asyncio.get_running_loop().call_later(seconds, _give_way, deferral, attempt)
    left = None if deferral.limit is None else (deferral.limit - SystemClock().now()) / 1000
    if left is not None and deferral.turns and not deferral.moment:
        # The event may have come in time, while the trigger had no process.
        left = max(left, _LAST_CHECK_S)
    timeout = asyncio.timeout(left)

    def on_term() -> None:
        nonlocal is_cancelled
        if is_cancelled := not _is_still_deferred(attempt):
            on_cancel()

    try:
        with cancelling_on_term(on_term):
            async with timeout:
                return await anext(trigger.run())
    except TimeoutError:
        if timeout.expired():
            raise TriggerTimeout from None
        raise
    except asyncio.CancelledError:
        if is_cancelled and not library.is_before(3, 3):
            await trigger.on_kill()
        raise
    finally:
        if turn is not None:
            turn.cancel()
        with suppress(Exception):  # As in Airflow's triggerer.
            await trigger.cleanup()
        if is_cancelled:
            stay(attempt)  # Otherwise the run warns that the trigger has missed this.


def _is_still_deferred(attempt: Attempt) -> bool:
    """Returns True if only the worker stops, so that the trigger's job has to keep running."""
    if attempt.phase != "trigger":
        return False
    index = attempt.map_index if attempt.map_index >= 0 else None
    own = attempt.cluster.states(tasks=(name_of(attempt.step.task),), index=index)
    return any(each.state == "deferred" for each in own)


def _give_way(deferral: Deferral, attempt: Attempt) -> None:
    """Ends the process without cancelling the trigger, because some would cancel their job."""
    try:
        pass_on(
            attempt, replace(deferral, turns=deferral.turns + 1), SystemClock().now() + PAUSE_MS
        )
    except HandedOver:
        sys.stdout.flush()
        attempt.cluster.finish_output()
        os._exit(NOT_YET_EXIT)
