"""Converts a DEPENDENT task to waits for periods of other workflows."""

from __future__ import annotations

from typing import Any, Literal

from grampus.importers.dolphinscheduler.catalog import Catalog
from grampus.importers.dolphinscheduler.export import Part, TaskDefinition
from grampus.importers.draft import Draft, Unconvertible

_WEEKDAYS = "Monday Tuesday Wednesday Thursday Friday Saturday Sunday".split()
_PERIODS = {
    "currentHour": "this_hour",
    "last1Hour": "last_hour",
    **{f"last{count}Hours": f"last_{count}_hours" for count in (2, 3, 24)},
    "today": "today",
    "last1Days": "yesterday",
    **{f"last{count}Days": f"last_{count}_days" for count in (2, 3, 7)},
    "thisWeek": "this_week",
    "lastWeek": "last_week",
    **{
        f"last{name}": f"{{{{ tick.date | floor('w') | shift('{number - 7}d') }}}}"
        for number, name in enumerate(_WEEKDAYS)
    },
    "thisMonth": "this_month",
    "lastMonth": "last_month",
    "thisMonthBegin": "{{ tick.date | floor('mo') }}",
    "thisMonthEnd": "{{ tick.date | floor('mo') }}",
    "lastMonthBegin": "{{ tick.date | floor('mo') | shift('-1mo') }}",
    "lastMonthEnd": "{{ tick.date | floor('mo') | shift('-1d') }}",
}
#: The periods that need a run on each of several days.
_SEVERAL_DAYS = ("Days", "Week", "Month")


class Item(Part, frozen=True):
    definition_code: int
    date_value: str
    project_code: int = 0
    #: 0 and -1 stand for the whole workflow.
    dep_task_code: int = 0
    parameter_passing: bool = False


class _Items(Part, frozen=True):
    depend_item_list: tuple[Item, ...] = ()
    relation: Literal["AND", "OR"] = "AND"


class _Dependence(Part, frozen=True):
    depend_task_list: tuple[_Items, ...] = ()
    relation: Literal["AND", "OR"] = "AND"


class _Dependent(Part, frozen=True):
    dependence: _Dependence


def convert_dependent(draft: Draft, task: TaskDefinition, catalog: Catalog) -> list[dict[str, Any]]:
    """Returns an action for each dependency. Raises Unconvertible."""
    place = f"{draft.name}: task {task.name}"
    waits = [{"wait": _wait(draft, place, item, catalog)} for item in _read_items(task)]
    draft.note(
        "a wait for another workflow continues after that one fails, so that you can rerun it, and"
        " gives up after its `timeout` (default: 1d)"
        if waits
        else f"{place}: it has no dependencies, so it succeeds at once"
    )
    return waits


def _wait(draft: Draft, place: str, item: Item, catalog: Catalog) -> dict[str, object]:
    if item.date_value not in _PERIODS:
        raise Unconvertible(
            f"the period `{item.date_value}` is unknown: write a `wait` with a `period`"
        )
    other = catalog.awaited(item.project_code, item.definition_code)
    wait = {"after": other.name, "period": _PERIODS[item.date_value]}
    if item.date_value == "last24Hours":
        # DolphinScheduler counts them back from the first hour of the day.
        wait["tick"] = "{{ tick.end | floor('d') | shift('1h') }}"
    if item.date_value == "thisMonthEnd":
        draft.note(
            f"{place}: as in DolphinScheduler, thisMonthEnd is the first day of the month. For the"
            " last one, add `| shift('1mo') | shift('-1d')` to its `period`"
        )
    if item.dep_task_code in other.tasks:
        wait["after"] += f"/{other.tasks[item.dep_task_code]}"
    elif item.dep_task_code < 0:
        draft.note(f"{place}: it waits for the whole run of {other.name}, not for each task")
    elif item.dep_task_code and item.definition_code in catalog.entries:
        raise Unconvertible(f"{other.name} has no task {item.dep_task_code}")
    elif item.dep_task_code:
        draft.note(
            f"{place}: it waits for the whole run of {other.name}. To wait only for its task"
            f" {item.dep_task_code}, import both workflows together"
        )
    if other.skips_days and item.date_value.endswith(_SEVERAL_DAYS):
        draft.note(
            f"{place}: as in DolphinScheduler, each day of {wait['period']} needs a run, but"
            f" {other.name} isn't scheduled daily. To skip empty days, add `allow_missing: true`"
        )
    return {**wait, "newest": True}


def _read_items(task: TaskDefinition) -> list[Item]:
    """Returns what the task waits for. Raises Unconvertible if there are alternatives."""
    dependence = task.params(_Dependent).dependence
    groups = dependence.depend_task_list
    sizes = [(dependence.relation, len(groups))]
    sizes += [(group.relation, len(group.depend_item_list)) for group in groups]
    if ("OR", 0) in sizes:
        raise Unconvertible("it has an OR without dependencies, which always fails: remove it")
    items = list(dict.fromkeys(item for group in groups for item in group.depend_item_list))
    if any(item.parameter_passing for item in items):
        raise Unconvertible(
            "it takes parameters from another workflow, which a wait cannot do:"
            " hand them on in a dataset or a table"
        )
    # An OR can be redundant, as in `a OR (a AND b)`.
    needed = [item for item in items if not _is_met(dependence, set(items) - {item})]
    if not _is_met(dependence, set(needed)):
        raise Unconvertible(
            "it joins dependencies with OR, and a task waits for all of its waits: keep one, or"
            " write each as `{wait: {after: NAME, period: today}, optional: true, timeout: 1h}`,"
            " and join them with `after: {either: [FIRST, SECOND]}`. That continues once all have"
            " succeeded or timed out"
        )
    return needed


def _is_met(dependence: _Dependence, succeeded: set[Item]) -> bool:
    combine = {"AND": all, "OR": any}
    return combine[dependence.relation](
        combine[group.relation](item in succeeded for item in group.depend_item_list)
        for group in dependence.depend_task_list
    )
