"""Finds the task of an earlier graph that makes the same call as a task of a new one.

Names can't decide that: removing the first of three calls turns `fetch_2` into `fetch`.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from heapq import heappop, heappush
from typing import NamedTuple

import msgspec

from grampus.domain.cache.keys import definition_of
from grampus.domain.datasets.options import partition_templates
from grampus.domain.flow.rules import FlowRules
from grampus.domain.workflow import RESULT_CALL, Python, StartWorkflow, Task

_REFERENCE = re.compile(r"""(\btasks(?:\.|\[\\?['"]))([\w-]+)""")
_NUMBER = re.compile(r"_\d+$")


class Matches(NamedTuple):
    """The keys are indexes in the new graph, and the values in the earlier one."""

    same: dict[int, int]
    #: The tasks in `same` whose command, settings or packages differ.
    edited: set[int]
    #: For the others, the leftover tasks that they may be a changed or renamed form of.
    #: Tasks with the same leftovers share one list.
    similar: dict[int, list[int]]


class _Call(NamedTuple):
    function: str
    arguments: str
    body: str


class _Unused:
    """The tasks of the earlier graph that have no match yet."""

    def __init__(
        self, tasks: Sequence[Task], calls: Sequence[_Call], kept: Collection[str]
    ) -> None:
        """`kept` are the names in the new graph."""
        self._calls = dict(enumerate(calls))
        #: By call and family. A task whose name is gone has no family, because it fits any.
        self._queues = defaultdict[tuple[_Call, str | None], deque[int]](deque)
        for index, task in enumerate(tasks):
            self._queues[calls[index], _family(task) if task.name in kept else None].append(index)

    def call_at(self, index: int | None) -> _Call | None:
        return None if index is None else self._calls.get(index)

    def first(self, call: _Call, family: str) -> int | None:
        queues = self._queues.get((call, family)), self._queues.get((call, None))
        for queue in queues:
            while queue and queue[0] not in self._calls:
                queue.popleft()
        return min((queue[0] for queue in queues if queue), default=None)

    def take(self, index: int) -> None:
        del self._calls[index]


def function_of(task: Task) -> str:
    """Returns the name of the function or workflow that a task calls, or its kind."""
    match task.action:
        case Python(call=call):
            return call.rpartition(":")[2]
        case StartWorkflow(name=name):
            return f"workflow {name}"
    return f"a {type(task.action).__name__} task"


def is_expression(task: Task) -> bool:
    """Returns True for a task that Grampus has added to compute a value. It has no side effects."""
    return isinstance(task.action, Python) and task.action.call == RESULT_CALL


def match_tasks(before: Sequence[Task], tasks: Sequence[Task], rules: FlowRules) -> Matches:
    """`rules` belong to `tasks`. Identical calls match in order, each once."""
    by_name = {task.name: index for index, task in enumerate(before)}
    calls = [_call_of(task, {}) for task in before]
    unused = _Unused(before, calls, {task.name for task in tasks})
    numbered = _numbered(before) | _numbered(tasks)
    found, unmatched = Matches({}, set(), {}), dict[int, _Call]()
    earlier_names: dict[str, str] = {}
    for index in _in_order(rules):
        task = tasks[index]
        call, family = _call_of(task, earlier_names), _family(task)
        namesake = by_name.get(task.name)
        named = unused.call_at(namesake)
        if namesake is None or (family in numbered and task.airflow is None):
            match = unused.first(call, family)
            # Once a moved call has taken the first one's name, the numbers have shifted.
            has_shifted = match is not None and earlier_names.get(before[match].name) in by_name
            if named == call and not has_shifted:
                match = namesake
        else:
            match = namesake if named is not None and named[:2] == call[:2] else None
        if match is None:
            earlier_names[task.name], unmatched[index] = f"new {task.name}", call
            continue
        unused.take(match)
        earlier_names[task.name], found.same[index] = before[match].name, match
        if (calls[match], _settings(before[match])) != (call, _settings(task)):
            found.edited.add(index)
    leftover = defaultdict[tuple[str, str], list[int]](list)
    for index in sorted(set(by_name.values()).difference(found.same.values())):
        for likeness in _likenesses(before[index], calls[index]):
            leftover[likeness].append(index)
    for index, call in unmatched.items():
        lists = (leftover[likeness] for likeness in _likenesses(tasks[index], call))
        found.similar[index] = next(filter(None, lists), [])
    return found


def _call_of(task: Task, earlier_names: Mapping[str, str]) -> _Call:
    """Refers to other tasks by their names in the earlier graph."""

    def text(*values: object) -> str:
        encoded = msgspec.json.encode(values).decode()
        return _REFERENCE.sub(lambda m: m[1] + earlier_names.get(m[2], m[2]), encoded)

    if task.airflow is not None:
        return _Call(task.name, text(task.airflow.expand), "")
    arguments: Mapping[str, object] = {}
    body: object = task.action
    match definition_of(task).action:
        case Python(args=arguments, call=body) | StartWorkflow(params=arguments, name=body):
            pass
    given = text(sorted(arguments.items()), task.map)
    if task.batch is not None:  # With another size, a batch has other elements.
        given += text(task.batch)
    if selectors := partition_templates(task):
        given += text(selectors)
    return _Call(
        function_of(task), given, text(body, sorted(task.env.items()), task.cwd, task.when)
    )


def _settings(task: Task) -> tuple[object, ...]:
    """Leaves out the digests of the project's own packages, which change with every edit."""
    return task.files, task.image, [line.partition("#")[0] for line in task.requires]


def _likenesses(task: Task, call: _Call) -> list[tuple[str, str]]:
    return [("name", _family(task)), ("function", call.function), ("arguments", call.arguments)]


def _family(task: Task) -> str:
    return _NUMBER.sub("", task.name)


def _numbered(tasks: Sequence[Task]) -> set[str]:
    """Returns the names that several calls share, as in `fetch`, `fetch_2` and `fetch_3`."""
    counts = Counter(map(_family, tasks))
    return {task.name for task in tasks if counts[task.name] > 1}


def _in_order(rules: FlowRules) -> Iterator[int]:
    """Yields each task after its upstream tasks, and otherwise in the order of the program."""
    waits = [len(each) for each in rules.upstream]
    ready = [index for index, count in enumerate(waits) if not count]
    while ready:
        yield (index := heappop(ready))
        for down in rules.downstream[index]:
            waits[down] -= 1
            if not waits[down]:
                heappush(ready, down)
