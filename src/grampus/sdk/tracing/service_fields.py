"""Converts the fields of a service that users write to a workflow with an endpoint.

YAML and `@service` share it, as they share `field_reader` for workflows.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import msgspec

from grampus.domain.cluster.lease import KEEP
from grampus.domain.model import read_reference
from grampus.domain.scalars.size import parse_size
from grampus.domain.service import ENDPOINT_TASK
from grampus.domain.task_options import TASK_OPTIONS
from grampus.domain.validation.service import check_replicas
from grampus.domain.workflow import (
    Action,
    Endpoint,
    HealthCheck,
    Recording,
    Scaling,
    Serve,
    Service,
    Task,
    Workflow,
)
from grampus.sdk.tracing.field_reader import OPTIONS, Convert, FieldReader, duration, integer, text
from grampus.sdk.tracing.update_fields import percentage, read_update

_KEEP: Convert = lambda value: value  # noqa: E731


def boolean(value: Any) -> bool:
    if not isinstance(value, bool):
        raise ValueError("true or false")
    return value


def _share(value: Any) -> float:
    with suppress(ValueError):
        if (share := percentage(value)) is not None:
            return share
    raise ValueError("a percentage, such as 10%")


#: Options that are fields of the task, with the same names.
_TASK = [name for name, option in TASK_OPTIONS.items() if option.service == "yes"]
#: Options of a service in Python and in YAML.
SERVICE: dict[str, Convert] = {
    "replicas": lambda value: value if isinstance(value, Mapping) else integer(value),
    "health": _KEEP,
    "update": _KEEP,
    "exclusive": boolean,
    "port": _KEEP,
    "exposed": boolean,
    "strip_path": boolean,
    "repeat": boolean,
    "concurrency": integer,
    "drain": duration,
    "record": _KEEP,
    "requires": _KEEP,
    **{name: OPTIONS[name] for name in (*_TASK, "description") if name in OPTIONS},
}
#: Options of a model service, which has no program of its own.
MODEL_SERVICE: dict[str, Convert] = {"model": text, "batch": _KEEP, **SERVICE}
_SCALING: dict[str, Convert] = {
    "min": integer,
    "max": integer,
    "target": integer,
    "down_after": duration,
}
_RECORD: dict[str, Convert] = {"sample": _share, "keep": duration, "size": parse_size}
_BATCH: dict[str, Convert] = {"most": integer, "rows": integer}
#: Path at which a replica of a model answers after it has tested the model.
MODEL_HEALTH = "/ready"
_HEALTH: dict[str, Convert] = {"http": text, "every": duration}

_ALWAYS = "the cluster starts it again after each end"
#: Advice for fields that only workflows and their tasks have.
NOT_FOR_SERVICES = {
    "tasks": "a service is one program: write its `shell` or `python` at the top",
    "params": "a service has no params: use `env`",
    "schedule": "a service runs all the time: for scheduled work, use a workflow",
    "deadline": "a service runs all the time: it has no deadline",
    "notify": "a service runs all the time: it has no alerts",
    "defaults": "a service has no tasks: write the options at the top",
    "retry": f"a service has no `retry`: {_ALWAYS}",
    "max_lost": f"a service has no `max_lost`: {_ALWAYS}",
    "timeout": "a service has no `timeout`: `update: {ready_within: 5m}` limits its start",
    "slots": "a service takes no slots: `resources` says what it needs",
    "pool": "a service runs all the time: it has no place in a pool",
    "nodes": "a service has no `nodes`: `replicas` says how many processes it runs",
    "preemptible": "a service never gives way to tasks",
    "stall": "a service has no `stall`: `health` says how it is checked",
    "after": "a service waits for no task",
    "lease": "a service has no `lease`: if its worker is lost, another replica takes its place",
    **dict.fromkeys(("http", "sql", "sleep"), "a service is a program: use `shell` or `python`"),
}
_ELSEWHERE = "is for services: declare one with `service: NAME` in a YAML document of its own"
#: Advice for fields that only services have.
ONLY_FOR_SERVICES = {
    name: f"`{name}` {_ELSEWHERE}"
    for name in ("endpoint", "port", "replicas", "health", "update", "exclusive", "exposed")
}


def make_service(
    reader: FieldReader,
    name: str,
    action: Action,
    python: str | None,
    done: Mapping[str, Any],
    model: Serve | None = None,
) -> tuple[Workflow, int | None]:
    """Returns the service, and its number of replicas if the user has given one.

    `done`: the fields of SERVICE that were read. `python`: the interpreter. `model`: the model
    whose files a program of the user gets."""
    is_model = isinstance(action, Serve)
    health = done.get("health", {})
    if isinstance(health, str):
        health = {"http": health}
    allowed = "a path, or " + ", ".join(_HEALTH)
    health = reader.read_fields(reader.read_mapping(health, "health", allowed), "health", _HEALTH)
    if is_model:
        health.setdefault("http", MODEL_HEALTH)
    update, steps = read_update(reader, done.get("update", {}))
    exclusive = done.get("exclusive", False)
    if not isinstance(port := done.get("port", True), bool):
        advice = "the program has to listen at $PORT. If it needs none, write `port: false`"
        reader.add_problem("port", f"the worker chooses the port: {advice}")
    endpoint = Endpoint(
        port=port is not False,
        health=HealthCheck(**health),
        strip_path=done.get("strip_path", False),
        # Most models have no effects.
        repeat=done.get("repeat", is_model),
    )
    if "ready_within" in update:
        endpoint = msgspec.structs.replace(endpoint, ready_within=update["ready_within"])
    service = Service(
        surge=update.get("surge", 1),
        exclusive=exclusive,
        exposed=done.get("exposed", False),
        update=steps,
        concurrency=done.get("concurrency"),
        drain=done.get("drain"),
        checks_answers=update.get("answers", True),
        gate=update.get("workflow"),
        compares=update.get("compare", True),
        max_disagreement=update.get("disagreement"),
        record=_read_recording(reader, done.get("record", False)),
    )
    if service.exposed and is_model:
        reader.add_problem("exposed", "is for your own programs: a model listens on 127.0.0.1")
    for gate in ("answers", "compare", "disagreement"):
        if gate in update and not (is_model or model):
            reader.add_problem(f"update.gates.{gate}", "is only for a service with a `model`")
    is_compared = service.checks_answers and service.compares and endpoint.repeat and not exclusive
    if "disagreement" in update and (is_model or model) and not is_compared:
        text = "has no effect with `exclusive`, or if `compare`, `answers` or `repeat` is false"
        reader.add_problem("update.gates.disagreement", text)
    task = Task(
        ENDPOINT_TASK,
        action,
        slots=0,
        lease=None if exclusive else KEEP,
        python=python,
        endpoint=endpoint,
        model=model,
        **{key: done[key] for key in _TASK if key in done},
    )
    replicas = done.get("replicas")
    if isinstance(replicas, Mapping):
        service = msgspec.structs.replace(service, scaling=_read_scaling(reader, replicas))
        replicas = None
    for problem in () if replicas is None else check_replicas(replicas, service):
        reader.add_problem("replicas", problem.message, replicas, problem.allowed)
    description = done.get("description", "")
    return Workflow(name, (task,), description=description, service=service), replicas


def _read_recording(reader: FieldReader, given: Any) -> Recording | None:
    if isinstance(given, bool):
        return Recording() if given else None
    fields = reader.read_mapping(given, "record", "true, false, or sample, keep and size")
    return Recording(**reader.read_fields(fields, "record", _RECORD))


def _read_scaling(reader: FieldReader, given: Mapping[str, Any]) -> Scaling | None:
    fields = reader.read_fields(given, "replicas", _SCALING)
    if "max" not in given:
        reader.add_problem("replicas", "needs `max`, as in {min: 0, max: 4}")
    return Scaling(**fields) if "max" in fields else None


def read_model(reader: FieldReader, done: Mapping[str, Any]) -> Serve:
    """Returns the program of a model service. `done`: the fields of MODEL_SERVICE that were
    read."""
    name = done.get("model", "m")
    reference = read_reference(name)
    if reference is None:
        allowed = "a name, with an alias or a number, such as delay@prod or delay@3"
        reader.add_problem("model", "names no model", name, allowed)
        return Serve("m")
    batch = done.get("batch", {})
    if isinstance(batch, int) and not isinstance(batch, bool):
        batch = {"most": batch}
    fields = reader.read_mapping(batch, "batch", "a number of requests, or most and rows")
    limits = reader.read_fields(fields, "batch", _BATCH)
    most = limits.get("most", Serve("m").batch)
    return Serve(reference.model, reference.alias, reference.version, most, limits.get("rows"))
