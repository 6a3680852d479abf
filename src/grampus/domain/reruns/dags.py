"""What makes the rerun of a DAG work like Airflow's "clear with downstream"."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from grampus.domain.airflow.tasks import parts_of
from grampus.domain.reruns.selection import Selection
from grampus.domain.workflow import Task


def with_task_names(selection: Selection, tasks: Sequence[Task]) -> Selection:
    """Replaces task groups, and Airflow's IDs of tasks and mapped instances. Other names stay."""
    if not selection.names:
        return selection
    by_id = {task.airflow.task: task.name for task in tasks if task.airflow}
    own = {task.name for task in tasks}
    groups, prefixed = _groups(tasks), defaultdict[str, list[str]](list)
    for id, name in by_id.items():
        for prefix, _ in _splits(id):
            prefixed[prefix].append(name)

    def names_of(id: str) -> list[str]:
        if id in by_id:
            return [by_id[id]]
        mapped, _, number = id.rpartition(".")
        if mapped in by_id and number.isdecimal():
            return [f"{by_id[mapped]}.{number}"]
        if id.partition(".")[0] in own and (not mapped or number.isdecimal()):
            return [id]
        return groups.get(id) or prefixed.get(id) or [id]

    names = (name for id in selection.names for name in names_of(id))
    return replace(selection, names=tuple(dict.fromkeys(names)))


def _groups(tasks: Sequence[Task]) -> dict[str, list[str]]:
    """Returns the tasks of each group. An inner group needs no path if its name is unique, as with
    `prefix_group_id=False`."""
    members, paths = defaultdict[str, list[str]](list), defaultdict[str, list[str]](list)
    for task in tasks:
        for path, _ in _splits(f"{task.task_group}."):
            members[path].append(task.name)
    for path in members:
        for _, ending in _splits(path):
            paths[ending].append(path)
    unique = {ending: members[found[0]] for ending, found in paths.items() if len(found) == 1}
    return {**unique, **members}


def _splits(path: str) -> Iterator[tuple[str, str]]:
    """Yields what is before and after each dot."""
    return ((path[:at], path[at + 1 :]) for at, char in enumerate(path) if char == ".")


def setups_and_teardowns(
    tasks: Sequence[Task], again: Collection[int], started: Collection[int] | None
) -> dict[int, str]:
    """Returns the other tasks that have to run with `again`, and why. Tasks that are only
    downstream of those keep their results.

    A retry passes the tasks that have `started`: it only repeats setups that were torn down."""
    users = {
        setup: tasks[index].name
        for index in sorted(again, reverse=True)
        if (step := tasks[index].airflow)
        for setup in step.setups
    }
    if started is not None:
        torn_down = {
            name
            for index in started
            if (step := tasks[index].airflow) and step.role == "teardown"
            for name in tasks[index].after
        }
        users = {setup: user for setup, user in users.items() if setup in torn_down}
    found = {}
    for index, task in enumerate(tasks if users else ()):
        if index in again or task.airflow is None:
            continue
        if task.name in users:
            found[index] = f"it is a setup task of {users[task.name]}"
        elif task.airflow.role == "teardown" and (setups := users.keys() & set(task.after)):
            found[index] = f"it is a teardown task of {min(setups)}"
    return found


def newly_expanded(before: Sequence[Task], tasks: Sequence[Task]) -> list[str]:
    """Returns the tasks with an XCom that only the new version expands. Airflow didn't record
    its length."""
    return sorted({name for name, _ in _expanded(tasks) - _expanded(before)})


def _expanded(tasks: Sequence[Task]) -> set[tuple[str, str]]:
    parts = (part for task in tasks if task.airflow for part in parts_of(task.airflow.expand))
    return {(part.task, part.key) for part in parts if part.op == "xcom"}
