"""What differs between the task runners of Airflow 3.1, 3.2 and 3.3. See `names.py` for parsing."""

from __future__ import annotations

from typing import Any

from airflow.sdk.execution_time import task_runner

from grampus.domain.airflow.facts import name_of
from grampus.tasks.airflow.engine.attempt import Attempt
from grampus.tasks.airflow.library import is_before


def allow_classes_in_xcoms(dag: Any, log: Any) -> None:
    """Lets a task read XComs of the classes that its DAG's operators declare."""
    if not is_before(3, 3):
        task_runner._register_deserialization_allowed_classes(dag, log)


def mapped_group_fields(task: Any, attempt: Attempt) -> dict[str, Any]:
    """Returns the field of `TIRunContext` that tells Airflow 3.1 which elements of a mapped task
    group a task reads. Later versions work that out themselves."""
    if not is_before(3, 2):
        return {}
    indexes: dict[str, int | list[int]] = {}
    for upstream in task.upstream_list:
        if (group := upstream.get_closest_mapped_task_group()) is None:
            continue
        if group is task.get_closest_mapped_task_group():
            indexes[upstream.task_id] = attempt.map_index
        else:
            elements = attempt.cluster.states(tasks=(name_of(upstream.task_id),))
            indexes[upstream.task_id] = sorted(x.index for x in elements if x.index >= 0)
    return {"upstream_map_indexes": indexes}


def send_failure_email(task: Any, context: Any, error: BaseException, log: Any) -> None:
    if is_before(3, 2):
        task_runner._send_task_error_email(task.email, context["ti"], error, log)
    else:
        task_runner._send_error_email_notification(task, context["ti"], context, error, log)


def deferred_arguments(request: Any) -> tuple[Any, Any]:
    """Returns the serialized arguments of a `DeferTask`'s trigger, and those of its method."""
    if is_before(3, 2):
        from airflow.serialization.serialized_objects import BaseSerialization

        of_method = BaseSerialization.serialize(request.next_kwargs or {})
        return request.model_dump()["trigger_kwargs"], of_method
    return request.trigger_kwargs, request.next_kwargs or {}


def read_arguments(serialized: Any) -> dict[str, Any]:
    if is_before(3, 2):
        from airflow.serialization.serialized_objects import BaseSerialization

        return dict(BaseSerialization.deserialize(serialized))
    from airflow.sdk import serde

    return dict(serde.deserialize(serialized))


def resume_arguments(given: dict[str, Any], **more: Any) -> Any:
    """Returns the `next_kwargs` with which a task resumes. `given` are serialized already."""
    if is_before(3, 2):
        from airflow.serialization.serialized_objects import BaseSerialization

        return BaseSerialization.serialize((read_arguments(given) if given else {}) | more)
    from airflow.sdk import serde

    return given | {name: serde.serialize(value) for name, value in more.items()}
