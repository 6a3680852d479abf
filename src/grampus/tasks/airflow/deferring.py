"""Converts between a `Deferral` and the requests and events of Airflow 3."""

from __future__ import annotations

import asyncio
import pkgutil
import traceback
from typing import Any

from airflow.sdk.bases.operator import TRIGGER_FAIL_REPR, TriggerFailureReason
from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.domain.airflow.dates import to_datetime, to_ms
from grampus.tasks.airflow.compatibility import deferred_arguments, read_arguments, resume_arguments
from grampus.tasks.airflow.engine.attempt import Attempt
from grampus.tasks.airflow.engine.deferral import Deferral, stay
from grampus.tasks.airflow.engine.term_watch import end_if_terminated
from grampus.tasks.airflow.supervisor import Supervisor
from grampus.tasks.airflow.triggers import TriggerTimeout, first_event, held_by, moment_of


def deferral_of(ti: Any, supervisor: Supervisor) -> Deferral:
    request, now = supervisor.end, to_datetime(SystemClock().now())
    limits = [] if request.trigger_timeout is None else [now + request.trigger_timeout]
    if ti.task.execution_timeout:
        limits.append(ti.start_date + ti.task.execution_timeout)
    of_trigger, of_method = deferred_arguments(request)
    return Deferral(
        trigger=request.classpath,
        trigger_arguments=of_trigger,
        method=request.next_method,
        arguments=of_method,
        started=to_ms(ti.start_date),
        limit=min(map(to_ms, limits), default=None),
        moment=moment_of(request.classpath, lambda: read_arguments(of_trigger)),
        holds=held_by(ti.task, supervisor.settings),
        xcom=supervisor.xcom,
        skips=supervisor.skips,
    )


def wait_for_trigger(deferral: Deferral, ti: Any, attempt: Attempt) -> Deferral | str:
    """Returns how the operator resumes, or the task's state if the trigger has ended it."""
    try:
        event = asyncio.run(_first_event(deferral, ti, attempt))
        if not (state := getattr(event, "task_instance_state", None)):
            arguments = resume_arguments(deferral.arguments, event=event.payload)
            return replace(deferral, arguments=arguments, has_fired=True)
    except TriggerTimeout:
        return _failure(deferral, error=TriggerFailureReason.TRIGGER_TIMEOUT.value)
    except (Exception, asyncio.CancelledError) as error:
        end_if_terminated()
        lines = traceback.format_exception(error)
        return _failure(deferral, error=TriggerFailureReason.TRIGGER_FAILURE.value, traceback=lines)
    stay(attempt)
    for key, value in (event.xcoms or {}).items():
        ti.xcom_push(key, value)
    return str(state.value)


def _failure(deferral: Deferral, **why: Any) -> Deferral:
    arguments = resume_arguments({}, **why)
    return replace(deferral, method=TRIGGER_FAIL_REPR, arguments=arguments, has_fired=True)


async def _first_event(deferral: Deferral, ti: Any, attempt: Attempt) -> Any:
    trigger = pkgutil.resolve_name(deferral.trigger)(**read_arguments(deferral.trigger_arguments))
    trigger.task_instance = ti
    return await first_event(trigger, deferral, attempt)
