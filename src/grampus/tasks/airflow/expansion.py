"""Reads how a task is mapped. It works with the classes of Airflow 2 and 3, and imports neither."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from grampus.domain.airflow.facts import name_of
from grampus.domain.workflow import Length

#: What Airflow 2 and 3 call the class of an argument that was left out.
_NOT_SET = "ArgNotSet"


def is_mapped(task: Any) -> bool:
    """Returns True for the result of an operator's own `expand`."""
    return "MappedOperator" in _classes_of(task)


def expansion_of(task: Any) -> Length | None:
    """Returns how many elements a task has, or None if it isn't mapped."""
    if (group := task.get_closest_mapped_task_group()) is not None:
        return _length_of_input(group._expand_input)
    return _length_of_input(task._get_specified_expand_input()) if is_mapped(task) else None


def mapped_group_id(task: Any) -> str:
    """Returns the id of the mapped group that a task is in, or "".

    A mapped task forms a group by itself if the elements of an upstream task branch, because each
    of them only skips the element with its own number."""
    if (group := task.get_closest_mapped_task_group()) is not None:
        return str(group.group_id)
    if is_mapped(task) and any(_is_expanded(up) and _branches(up) for up in task.upstream_list):
        return str(task.task_id)
    return ""


def skipped_by_element(task: Any, xcom: Mapping[str, Any]) -> tuple[str, ...]:
    """Returns the names of the tasks in which a branching element skips the element with its own
    number. It only leaves that in an XCom, for Airflow's scheduler to read."""
    decision = xcom.get("skipmixin_key") if _branches(task) else None
    if not isinstance(decision, dict):
        return ()
    ids = {down.task_id for down in task.downstream_list if mapped_group_id(down)}
    skipped = ids.intersection(decision.get("skipped", ()))
    if "followed" in decision:
        skipped |= ids.difference(decision["followed"])
    return tuple(sorted(map(name_of, skipped)))


def branches_by_element(task: Any) -> bool:
    """Returns True if each element of a task decides about the downstream ones with its number."""
    kind = task.operator_class if is_mapped(task) else type(task)
    # In Airflow 2, every sensor has the SkipMixin.
    is_sensor = any(each.__name__ == "BaseSensorOperator" for each in kind.__mro__)
    if is_sensor or not (_branches(task) and _is_expanded(task)):
        return False
    return any(map(mapped_group_id, task.downstream_list))


def _is_expanded(task: Any) -> bool:
    return is_mapped(task) or task.get_closest_mapped_task_group() is not None


def _branches(task: Any) -> bool:
    kind = task.operator_class if is_mapped(task) else type(task)
    return any(each.__name__ == "SkipMixin" for each in kind.__mro__)


def _length_of_input(expand_input: Any) -> Length:
    value = expand_input.value
    if isinstance(value, dict):
        return Length("product", of=tuple(map(_length, value.values())))
    return _length(value)


def _length(value: Any) -> Length:
    classes = _classes_of(value)
    if "XComArg" not in classes:
        return Length("number", number=len(value))
    if "MapXComArg" in classes:
        return _length(value.arg)
    if "ConcatXComArg" in classes:
        return Length("sum", of=tuple(map(_length, value.args)))
    if "ZipXComArg" in classes:
        parts = tuple(map(_length, value.args))
        return Length("min" if _NOT_SET in _classes_of(value.fillvalue) else "max", of=parts)
    return Length("xcom", task=name_of(value.operator.task_id), key=value.key)


def _classes_of(value: Any) -> set[str]:
    return {each.__name__ for each in type(value).__mro__}
