"""Adds and removes the marks by which 0.8 tells today's definitions from older ones.

Without `strict`, `tick_rules` and `data_rules`, a server or worker of 0.8 would apply the rules of
earlier releases. So a definition gets them on its way there, and loses them on its way back.
"""

from __future__ import annotations

from typing import Any

import msgspec

#: A definition, or a part of one, as decoded JSON.
Fields = dict[str, Any]


def with_marks(content: bytes) -> bytes:
    """Returns a definition that means the same to 0.8. Services have never had marks."""
    definition: Fields = msgspec.json.decode(content)
    if "service" in definition:
        return content
    definition["data_rules"] = 3
    has_tick_rules = not definition.get("airflow_rules")
    for task in definition["tasks"]:
        _mark_task(task)
        if has_tick_rules and _is_wait(task) and "period" in task["action"]:
            task["action"]["tick_rules"] = not task["action"].get("newest")
    for schedule in schedules_in(definition):
        schedule["strict"] = True
        schedule["tick_rules"] = has_tick_rules and "event" not in schedule
    return msgspec.json.encode(definition)


def task_with_marks(spec: bytes) -> bytes:
    task: Fields = msgspec.json.decode(spec)
    _mark_task(task)
    return msgspec.json.encode(task)


def is_for_previous_warden(spec: bytes) -> bool:
    """Such a task needs a fresh process: a fork of 0.8 would miss the marks, and be lenient."""
    return spec.endswith(b'"strict":true}')


def _mark_task(task: Fields) -> None:
    task["strict"] = True
    if _is_wait(task):
        task["action"]["strict"] = True


def without_marks(definition: Fields) -> Fields:
    """Takes any JSON object, and leaves what is wrong with it for the validation to report."""
    plain = _without(definition, "data_rules")
    if isinstance(tasks := plain.get("tasks"), list):
        plain["tasks"] = [task_without_marks(task) for task in tasks]
    if "schedule" in plain:
        plain["schedule"] = _without(plain["schedule"], "strict", "tick_rules")
    if isinstance(schedules := plain.get("schedules"), dict):
        plain["schedules"] = {
            name: _without(each, "strict", "tick_rules") for name, each in schedules.items()
        }
    return dict(plain)


def task_without_marks(task: Any) -> Any:
    plain = _without(task, "strict")
    if _is_wait(plain):
        plain["action"] = _without(plain["action"], "strict", "tick_rules")
    return plain


def schedules_in(definition: Fields) -> list[Fields]:
    only = [definition["schedule"]] if "schedule" in definition else []
    return [*only, *definition.get("schedules", {}).values()]


def _is_wait(task: Any) -> bool:
    action = task.get("action") if isinstance(task, dict) else None
    return isinstance(action, dict) and action.get("type") == "wait"


def _without(fields: Any, *marks: str) -> Any:
    if not isinstance(fields, dict):
        return fields
    return {name: value for name, value in fields.items() if name not in marks}
