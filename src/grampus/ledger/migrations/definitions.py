"""Converts a definition that a release before 0.9 has stored into one that needs no old rules.

What an earlier default meant is spelled out in ordinary options. Where no option can say it, and
today's rules would give other rows without an error, the definition is held. Everything else
follows today's rules, and fails where today's workflows fail.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Set
from typing import Any

import msgspec
from msgspec.structs import replace

from grampus.domain.datasets.latest import LATEST, has_latest, latest_of, with_plain_names
from grampus.domain.datasets.options import in_full, uses_of, write_in_full
from grampus.domain.exposure import may_be_exposed
from grampus.domain.flow.dataset_order import Usage, find_orders
from grampus.domain.flow.rules import FlowRules
from grampus.domain.previous_release import Fields, schedules_in, without_marks
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.workflow import (
    RESULT_CALL,
    Endpoint,
    Python,
    StartWorkflow,
    Task,
    Wait,
    Workflow,
)

_OUTPUT = re.compile(r"\{\{ tasks\.(\w+)\.output \}\}")
_PARAM = re.compile(r"\{\{ params\.\w+ \}\}")
_AIRFLOW_3 = re.compile(r"apache-airflow(-core)?(\[.*\])?\s*(~=|==|>=?)\s*3")


def convert(
    content: bytes,
    *,
    is_before_08: bool = False,
    was_exposed: bool = False,
    partitioned: Set[str] = frozenset(),
) -> Workflow:
    """Returns today's form of a stored version.

    The content itself shows most of its age. `is_before_08` is true if it was published before the
    ledger had apply version 15, and `partitioned` has the names of the partitioned datasets.
    `was_exposed` is true for a service whose port 0.8 has let the network reach."""
    stored: Fields = msgspec.json.decode(content)
    _spell_out_tick_defaults(stored)
    workflow = msgspec.convert(without_marks(stored), Workflow)
    causes = [*_find_old_periods(stored), *_find_emulation(workflow)]
    if "data_rules" not in stored:
        causes += [*_find_new_waits(workflow), *_find_undated_reads(workflow, partitioned)]
        workflow = _with_params_in_partitions(workflow)
    if is_before_08:
        workflow = _with_writer_options(workflow, partitioned)
    if was_exposed:
        workflow = _with_open_port(workflow)
    return replace(workflow, held=". Also, ".join(dict.fromkeys(causes)) or workflow.held)


def _spell_out_tick_defaults(stored: Fields) -> None:
    """Before `tick_rules`, no schedule queued or caught up by default, and a wait for a period
    only needed the newest runs. Airflow's DAGs have never had that mark."""
    if stored.get("airflow_rules"):
        return
    for schedule in schedules_in(stored):
        if ("cron" in schedule or "every" in schedule) and not schedule.get("tick_rules"):
            schedule.setdefault("overlap", "skip")
            schedule.setdefault("missed", "latest")
    for wait in (task["action"] for task in stored["tasks"]):
        if "period" in wait and not wait.get("tick_rules") and wait.get("tick") != "all":
            wait["newest"] = True


def _with_writer_options(workflow: Workflow, partitioned: Set[str]) -> Workflow:
    """Before 0.8, a writer could empty a dataset, and built on the newest state of its partitions.
    A writer with `replace` gets `@latest` too, because another one may build on what it writes."""
    built_on = {
        use.dataset
        for task in workflow.tasks
        for use in uses_of(task)
        if use.is_write and not use.replaces and (use.partitions or use.dataset in partitioned)
    }
    tasks = []
    for task in workflow.tasks:
        writes = {
            name + LATEST if name in built_on else name: replace(
                write_in_full(entry), allow_empty=True
            )
            for name, entry in task.writes.items()
        }
        tasks.append(replace(task, writes=writes))
    return replace(workflow, tasks=tuple(tasks))


def _with_open_port(workflow: Workflow) -> Workflow:
    """Nobody knows where a version listens until it runs, and a rejection would stop it."""
    service, endpoint = workflow.service, workflow.tasks[0].endpoint or Endpoint()
    if service is None or not endpoint.port or may_be_exposed(workflow):
        return workflow
    return replace(workflow, service=replace(service, exposed=True))


def _with_params_in_partitions(workflow: Workflow) -> Workflow:
    """An added task used to compute each value of an f-string such as `f"sales/day={day}"`. That
    would hide from today's checks that each date names its own partitions."""
    templates = {task.name: text for task in workflow.tasks if (text := _template_of(task))}
    if not templates:
        return workflow

    def with_params(entry: Any) -> Any:
        if isinstance(entry, str):
            return entry
        names = (_OUTPUT.sub(lambda x: templates.get(x[1], x[0]), x) for x in entry.partitions)
        return replace(entry, partitions=tuple(names))

    tasks = (
        replace(
            task,
            reads={name: with_params(entry) for name, entry in task.reads.items()},
            writes={name: with_params(entry) for name, entry in task.writes.items()},
        )
        for task in workflow.tasks
    )
    return replace(workflow, tasks=tuple(tasks))


def _template_of(task: Task) -> str:
    """Returns "" unless the task only formats a param."""
    if not (isinstance(task.action, Python) and task.action.call == RESULT_CALL):
        return ""
    match task.action.args.get("value"):
        case ["at", _, ["format", ["value", str(param)], ["value", ""]]]:
            return param if _PARAM.fullmatch(param) else ""
        case ["at", _, ["format", ["typed", ["value", str(param)], kind], ["value", str(spec)]]]:
            if _PARAM.fullmatch(param) and kind == ["class", "datetime:date"]:
                return f"{param.removesuffix('}}')}| strftime({spec!r}) }}}}" if spec else param
    return ""


def _find_old_periods(stored: Fields) -> Iterator[str]:
    """Any task can read its window from the environment, so no such follower is safe."""
    if any("per" in each and not each.get("tick_rules") for each in schedules_in(stored)):
        yield (
            "the window of a schedule with `per` is now its own period, and no longer the one"
            " before it. Check how its tasks use `tick.start` and `tick.end`. If they do, also run"
            " its last date again after the deployment, because no run has covered that period"
        )


def _find_emulation(workflow: Workflow) -> Iterator[str]:
    for task in workflow.tasks:
        settings = task.airflow.settings if task.airflow else {}
        is_for_2 = settings.get("airflow") == 2 and not settings.get("assets")
        if is_for_2 and any(map(_AIRFLOW_3.match, task.requires)):
            yield (
                "it was deployed for an emulation of Airflow 2, which Grampus no longer has. Pin"
                " the versions of Airflow and its providers that you use"
            )


def _find_new_waits(workflow: Workflow) -> Iterator[str]:
    """A reader of `@latest` didn't wait for the writers above it. A sub-workflow may be one."""
    tasks = workflow.tasks
    if not any(map(has_latest, tasks)) or any(task.dynamic for task in tasks):
        return
    plain = tuple(map(with_plain_names, tasks))
    wanted = tuple(sorted({name for task in tasks for name in latest_of(task)}))
    usages = {
        index: Usage((), wanted)
        if isinstance(task.action, StartWorkflow)
        else Usage(tuple(task.reads), tuple(task.writes))
        for index, task in enumerate(plain)
    }
    added: dict[tuple[int, int], str] = {}
    kept: set[tuple[int, int]] = set()
    for order in find_orders(FlowRules(plain), usages):
        is_written = order.dataset in usages[order.task].writes
        if order.dataset in latest_of(tasks[order.task]) and not is_written:
            added[order.task, order.writer] = order.dataset
        else:
            kept.add((order.task, order.writer))
    for edge in (each for each in added if each not in kept):
        reader, writer = (tasks[index].name for index in edge)
        yield (
            f"{reader} reads {added[edge]}{LATEST} without waiting for {writer}, but readers now"
            f" wait for the writers above them. Either give {reader} `after: [{writer}]`, or move"
            f" it above {writer}"
        )
        return


def _find_undated_reads(workflow: Workflow, partitioned: Set[str]) -> Iterator[str]:
    """A run without a date that waited for one didn't see the partitions of later dates."""
    actions = (task.action for task in workflow.tasks)
    waits = any(isinstance(x, Wait) and x.after and not x.order_only for x in actions)
    has_dates = any(x.event is None or x.followers for x in schedules_of(workflow).values())
    if not waits or has_dates:
        return
    for task in workflow.tasks:
        for name, entry in task.reads.items():
            if not name.endswith(LATEST) and (in_full(entry).partitions or name in partitioned):
                yield (
                    f"{task.name} would now also get what later dates have written to {name}."
                    f" Check that it names only the partitions it needs, or read {name}{LATEST}"
                )
                return


def read_earlier_usages(content: bytes) -> dict[int, Usage]:
    """Returns the datasets by which a run of this version has ordered its readers of `@latest`,
    if those differ from today's."""
    stored: Fields = msgspec.json.decode(content)
    if "data_rules" in stored:
        return {}
    usages = {}
    for index, task in enumerate(msgspec.convert(without_marks(stored), Workflow).tasks):
        plain, unordered = with_plain_names(task), latest_of(task)
        if not unordered.isdisjoint(plain.reads):
            usages[index] = Usage(
                tuple(sorted(plain.reads.keys() - unordered)), tuple(plain.writes)
            )
    return usages
