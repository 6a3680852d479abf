"""Checks the parts of a workflow that only services can have.

A service has one task, and the fields of this task are at the top level of its file. So problems
name `shell`, not `tasks.main.shell`.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator
from itertools import pairwise

from grampus.domain.cluster.lease import KEEP
from grampus.domain.datasets.records import MAX_SIZE, MIN_KEEP_MS, MIN_SIZE
from grampus.domain.scalars.duration import MAX_DURATION_MS, format_duration
from grampus.domain.scalars.size import format_size
from grampus.domain.service import ENDPOINT_TASK
from grampus.domain.task_options import TASK_OPTIONS, is_set
from grampus.domain.validation.locations import Locations
from grampus.domain.workflow import (
    Endpoint,
    Python,
    Retry,
    Scaling,
    Serve,
    Service,
    Shell,
    StepwiseUpdate,
    Task,
    Workflow,
)
from grampus.errors import Problem
from grampus.ids import is_name

#: Maximum number of replicas of one service.
MAX_REPLICAS = 100
#: Minimum and maximum of `health.every`, in ms. Each check opens a connection to the program.
MIN_CHECK_MS, MAX_CHECK_MS = 1_000, 3_600_000
#: Maximum number of `update.steps`, and minimum and maximum of `update.each` in ms.
MAX_STEPS = 20
STEP_LIMITS_MS = 1_000, 7 * 86_400_000
#: Advice how to declare a service, for a workflow that has options of a service.
ADVICE = "only a service has a port: declare one with `service: NAME` in a YAML document of its own"

_PREFIX = f"tasks.{ENDPOINT_TASK}."
_PATH = re.compile(r"/[!-~]{0,999}\Z")


def check_service(workflow: Workflow) -> Iterator[Problem]:
    """Yields the problems of a workflow that is a service, or that has options of a service."""
    service = workflow.service
    if service is None:
        for task in workflow.tasks:
            if task.endpoint is not None:
                yield Problem(ADVICE, field=f"tasks.{task.name}.endpoint")
            if task.served is not None:
                yield Problem(ADVICE, field=f"tasks.{task.name}.model")
        return
    endpoints = [task for task in workflow.tasks if task.endpoint is not None]
    if len(workflow.tasks) != 1 or len(endpoints) != 1 or endpoints[0].name != ENDPOINT_TASK:
        text = f"a service has one task, `{ENDPOINT_TASK}`, with an `endpoint`"
        yield Problem(text, field="tasks")
        return
    starts = workflow.schedule or workflow.schedules
    if workflow.params or starts or workflow.timeout or workflow.max_active_runs:
        yield Problem("a service has no params, schedule, timeout and `max_active_runs`")
    if workflow.deadline is not None:
        yield Problem("a service has no deadline", field="deadline")
    if workflow.notify:
        yield Problem("a service has no alerts", field="notify")
    yield from _check_update(service)
    yield from _check_requests(service)
    if service.scaling is not None:
        yield from _check_scaling(service.scaling, service.exclusive)
    yield from _check_task(endpoints[0], service)


def _check_scaling(scaling: Scaling, exclusive: bool) -> Iterator[Problem]:
    def wrong(field: str, found: int, allowed: str) -> Problem:
        return Problem("out of range", None, None, f"replicas.{field}", str(found), allowed)

    if exclusive and scaling.max != 1:
        yield wrong("max", scaling.max, "1, because the service is exclusive")
    elif not 1 <= scaling.max <= MAX_REPLICAS:
        yield wrong("max", scaling.max, f"1 to {MAX_REPLICAS}")
    elif not 0 <= scaling.min <= scaling.max:
        yield wrong("min", scaling.min, f"0 to `max`, which is {scaling.max}")
    if not 1 <= scaling.target <= 10_000:
        yield wrong("target", scaling.target, "1 to 10000 concurrent requests per replica")
    yield from _check_duration("replicas.down_after", scaling.down_after, 1_000, 86_400_000)


def _check_requests(service: Service) -> Iterator[Problem]:
    if service.concurrency is not None and not 1 <= service.concurrency <= 10_000:
        allowed = "1 to 10000 requests that a replica gets at once"
        yield Problem("out of range", None, None, "concurrency", str(service.concurrency), allowed)
    if service.drain is not None:
        yield from _check_duration("drain", service.drain, 0, 86_400_000)
    if (record := service.record) is None:
        return
    if not 0 < record.sample <= 1:
        found, allowed = f"{100 * record.sample:g}%", "more than 0%, up to 100%"
        yield Problem("out of range", None, None, "record.sample", found, allowed)
    yield from _check_duration("record.keep", record.keep, MIN_KEEP_MS, MAX_DURATION_MS)
    if not MIN_SIZE <= record.size <= MAX_SIZE:
        allowed = f"{format_size(MIN_SIZE)} to {format_size(MAX_SIZE)}"
        yield Problem("out of range", None, None, "record.size", format_size(record.size), allowed)


def _check_update(service: Service) -> Iterator[Problem]:
    if not 1 <= service.surge <= MAX_REPLICAS:
        allowed = f"1 to {MAX_REPLICAS}; `exclusive: true` ends the old replica first"
        yield Problem("out of range", None, None, "update.surge", str(service.surge), allowed)
    if service.gate is not None and not is_name(service.gate):
        yield Problem("names no workflow", field="update.gates.workflow", found=service.gate)
    if service.gate is not None and service.exclusive:
        text = "needs both versions to run at once, which `exclusive` forbids: remove one of them"
        yield Problem(text, field="update.gates.workflow")
    if (limit := service.max_disagreement) is not None and not 0 <= limit <= 1:
        field, found = "update.gates.disagreement", f"{100 * limit:g}%"
        yield Problem("out of range", None, None, field, found, "0% to 100%")
    if service.update is not None:
        yield from _check_steps(service.update, service.exclusive)


def _check_steps(update: StepwiseUpdate, exclusive: bool) -> Iterator[Problem]:
    def wrong(field: str, found: object, allowed: str) -> Problem:
        return Problem("out of range", None, None, f"update.{field}", str(found), allowed)

    steps = update.steps
    is_rising = all(one < next for one, next in pairwise((0, *steps)))
    if exclusive:
        text = "in steps two versions run at once, which `exclusive` forbids: leave out one of both"
        yield Problem(text, field="update.steps")
    if not is_rising or not steps or steps[-1] != 100 or len(steps) > MAX_STEPS:
        allowed = f"up to {MAX_STEPS} rising percentages of the requests, the last one 100"
        yield wrong("steps", list(steps), f"{allowed}, such as [5, 25, 100]")
    yield from _check_duration("update.each", update.each, *STEP_LIMITS_MS)
    if not 0 <= update.least <= 10**9:
        yield wrong("least", update.least, "a number of requests; 0 waits for none")
    if update.errors is not None and not 0 <= update.errors < 1:
        found = f"{100 * update.errors:g}%"
        yield wrong("gates.errors", found, "0% to 99%: how many more requests may fail")
    if update.p99 is not None and not 1 <= update.p99 <= 1000:
        yield wrong("gates.p99", f"{update.p99:g}x", "1x to 1000x of the live version's latency")


def _check_task(task: Task, service: Service) -> Iterator[Problem]:
    if not isinstance(task.action, Shell | Python | Serve):
        found, allowed = str(task.action.__struct_config__.tag), "`shell`, `python` or `model`"
        yield Problem("a service is a program", None, None, found, found, allowed)
    if task.model is not None and not isinstance(task.action, Shell):
        yield Problem("only a `shell` command can get the files of a model", field="model")
    if task.slots != 0 or task.timeout is not None or task.retry != Retry():
        yield Problem("a service has no `retry` and `timeout`, and its `slots` are 0")
    for option, facts in TASK_OPTIONS.items():
        if facts.service == "flow" and is_set(task, option):
            yield Problem("is for the tasks of workflows: a service always runs", field=option)
    if "PORT" in task.env:
        text = "the worker chooses the port: the program has to listen at $PORT"
        yield Problem(text, field="env.PORT")
    if task.lease != (None if service.exclusive else KEEP):
        text = "the lease of a service is `keep` (-1), and the default if it is exclusive"
        yield Problem(text, field="lease")
    endpoint = task.endpoint or Endpoint()
    if endpoint.restart != "always":
        yield Problem("a service always restarts", field="endpoint.restart")
    if not endpoint.port:
        yield from _check_without_port(task, endpoint, service)
    path = endpoint.health.http
    if path is not None and not _PATH.match(path):
        allowed = "a path such as /healthz, below the path of the service"
        yield Problem("not a valid path", None, None, "health.http", repr(path)[:80], allowed)
    yield from _check_duration("health.every", endpoint.health.every, MIN_CHECK_MS, MAX_CHECK_MS)
    if endpoint.ready_within is not None:
        limits = (1_000, MAX_DURATION_MS)
        yield from _check_duration("update.ready_within", endpoint.ready_within, *limits)


def _check_without_port(task: Task, endpoint: Endpoint, service: Service) -> Iterator[Problem]:
    about_requests = {
        "model": task.served is not None,
        "health.http": endpoint.health.http is not None,
        "strip_path": endpoint.strip_path,
        "exposed": service.exposed,
        "repeat": endpoint.repeat,
        "replicas.max": service.scaling is not None,
        "update.steps": service.update is not None,
        "update.gates.workflow": service.gate is not None,
        "concurrency": service.concurrency is not None,
        "drain": service.drain is not None,
        "record": service.record is not None,
    }
    for field, is_given in about_requests.items():
        if is_given:
            text = "needs requests, and a service with `port: false` gets none: remove one of them"
            yield Problem(text, field=field)
    if endpoint.ready_within is not None and endpoint.health.every >= endpoint.ready_within:
        text = "is how long a replica runs until it is ready: keep it below `update.ready_within`"
        yield Problem(text, field="health.every")


def _check_duration(field: str, value: int, low: int, high: int) -> Iterator[Problem]:
    if not low <= value <= high:
        found = format_duration(value) if value >= 0 else str(value)
        allowed = f"{format_duration(low)} to {format_duration(high)}"
        allowed = f"{format_duration(low)} to ten years" if high == MAX_DURATION_MS else allowed
        yield Problem("out of range", None, None, field, found, allowed)


def check_replicas(replicas: int, service: Service | None) -> Iterator[Problem]:
    """Yields a problem if the number of replicas is not allowed."""
    most = 1 if service is not None and service.exclusive else MAX_REPLICAS
    if not 0 <= replicas <= most:
        allowed = f"0 to {MAX_REPLICAS}" if most > 1 else "0 or 1, because it is exclusive"
        yield Problem("out of range", None, None, "replicas", str(replicas), allowed)


def as_in_file(problem: Problem) -> Problem:
    """Returns a problem of the task of a service, with the name of the field in the file of the
    service."""
    field = problem.field or ""
    if not field.startswith(_PREFIX):
        return problem
    return dataclasses.replace(problem, field=field.removeprefix(_PREFIX))


def as_in_task(places: Locations) -> Locations:
    """Converts the locations of the fields of a service, so that their names are those of the
    fields in its workflow."""
    return {**places, **{f"{_PREFIX}{field}": place for field, place in places.items()}}
