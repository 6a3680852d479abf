"""Converts between a `Deferral` and the rows and events of Airflow 2."""

from __future__ import annotations

import asyncio
import traceback
from datetime import UTC
from typing import Any

from airflow.models.trigger import Trigger
from airflow.serialization.serialized_objects import BaseSerialization
from airflow.utils.module_loading import import_string
from airflow.utils.session import create_session
from msgspec.structs import replace

from grampus.domain.airflow.dates import to_ms
from grampus.tasks.airflow.airflow_2 import database
from grampus.tasks.airflow.airflow_2.supervisor import Supervisor
from grampus.tasks.airflow.engine.attempt import Attempt
from grampus.tasks.airflow.engine.deferral import Deferral
from grampus.tasks.airflow.engine.term_watch import end_if_terminated
from grampus.tasks.airflow.triggers import (
    TriggerTimeout,
    first_event,
    held_by,
    moment_of,
)


def deferral_of(task: Any, row: Any, xcom: dict[str, Any], supervisor: Supervisor) -> Deferral:
    """`row` is that of the task instance."""
    # Airflow 2.9 joins this with all task instances, which must not be loaded for it.
    with database.loading(), create_session() as session:
        trigger = session.get(Trigger, row.trigger_id)
    return Deferral(
        trigger=trigger.classpath,
        trigger_arguments=BaseSerialization.serialize(trigger.kwargs),
        method=row.next_method,
        arguments=BaseSerialization.serialize(row.next_kwargs or {}),
        started=to_ms(row.start_date),
        # This is the only column whose times have no time zone.
        limit=row.trigger_timeout and to_ms(row.trigger_timeout.replace(tzinfo=UTC)),
        moment=moment_of(trigger.classpath, lambda: trigger.kwargs),
        holds=held_by(task, supervisor.settings),
        xcom=xcom,
        skips=sorted(supervisor.history.skips),
    )


def columns_of(deferral: Deferral) -> dict[str, Any]:
    """Returns what the row of the task instance says about a deferral."""
    return {
        "state": "running" if deferral.has_fired else "deferred",
        "next_method": deferral.method,
        "next_kwargs": BaseSerialization.deserialize(deferral.arguments),
    }


def wait_for_trigger(deferral: Deferral, ti: Any, attempt: Attempt) -> Any:
    """Returns the `Deferral` with which the operator resumes, or an event that ends the task."""
    method = "__fail__"
    arguments: dict[str, Any]
    try:
        event = asyncio.run(_first_event(deferral, ti, attempt))
    except TriggerTimeout:
        arguments = {"error": "Trigger timeout"}
    except (Exception, asyncio.CancelledError) as error:
        end_if_terminated()
        arguments = {"error": "Trigger failure", "traceback": traceback.format_exception(error)}
    else:
        if getattr(event, "task_instance_state", None):
            return event
        method = deferral.method
        arguments = BaseSerialization.deserialize(deferral.arguments) | {"event": event.payload}
    serialized = BaseSerialization.serialize(arguments)
    return replace(deferral, method=method, arguments=serialized, has_fired=True)


async def _first_event(deferral: Deferral, ti: Any, attempt: Attempt) -> Any:
    arguments = BaseSerialization.deserialize(deferral.trigger_arguments)
    trigger = import_string(deferral.trigger)(**arguments)
    trigger.task_instance, trigger.trigger_id = ti, 1
    # Triggers such as BigQuery's cancel their job if their task is no longer deferred.
    return await first_event(trigger, deferral, attempt, lambda: ti.set_state("failed"))
