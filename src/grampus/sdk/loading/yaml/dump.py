"""Writes a workflow or service as a YAML file. Reading the file gives an equal one, without the
bundle."""

from __future__ import annotations

import re
import textwrap
from collections import Counter
from typing import Any

import msgspec
import yaml

from grampus.domain.cluster.lease import KEEP
from grampus.domain.definition.held import describe_hold
from grampus.domain.graph import references_of
from grampus.domain.model import ModelReference
from grampus.domain.resources.booking import WHOLE_GPU
from grampus.domain.scalars.duration import format_duration
from grampus.domain.scalars.size import format_size
from grampus.domain.task_options import TASK_OPTIONS
from grampus.domain.workflow import (
    ANY_AGE,
    Approve,
    Deadline,
    Endpoint,
    HealthCheck,
    Http,
    Notebook,
    Python,
    Resources,
    Retry,
    Schedule,
    Score,
    Serve,
    Service,
    Shell,
    Sleep,
    Sql,
    StartWorkflow,
    StepwiseUpdate,
    Task,
    Wait,
    Workflow,
)
from grampus.sdk.loading.param_fields import param_fields
from grampus.sdk.loading.yaml.nodes import parse_scalar
from grampus.sdk.tracing.requirements import with_default
from grampus.sdk.tracing.service_fields import MODEL_HEALTH
from grampus.sdk.tracing.update_fields import write_steps

#: The URL of a connection, for which `connection: NAME` is short.
_CONNECTION = re.compile(r"\{\{ connections\.(\w+)\.url \}\}")
_FLOAT = "tag:yaml.org,2002:float"
_DURATIONS = {"after", "delay", "max_delay", "every", "each", "expires"}
_DURATIONS |= {name for name, option in TASK_OPTIONS.items() if option.duration}


class _Dumper(yaml.SafeDumper):
    """YAML writer that writes texts of several lines as blocks, and quotes texts that would be read
    as other values."""

    def ignore_aliases(self, data: Any) -> bool:
        return True


def _represent_text(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    style = None
    if not all(char.isprintable() or char == "\n" for char in text):
        style = '"'
    elif "\n" in text:
        clean = all(line == line.rstrip() for line in text.split("\n"))
        style = "|" if clean and text.strip() and not text[0].isspace() else '"'
    elif parse_scalar(text) != text or not isinstance(parse_scalar(text), str):
        style = "'"
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=style)


_Dumper.add_representer(str, _represent_text)
# A float is written as templates show it, `1e-05`, because its text counts when it is read again.
_Dumper.add_representer(float, lambda dumper, value: dumper.represent_scalar(_FLOAT, repr(value)))
_Dumper.add_implicit_resolver(_FLOAT, re.compile(r"-?[0-9]e[-+][0-9]+\Z"), list("-0123456789"))


def dump(workflow: Workflow, replicas: int | None = None) -> str:
    """Returns the content of a YAML file that declares `workflow`. `replicas`: those of a service;
    None leaves them out."""
    is_service = workflow.service is not None
    top = _service(workflow, replicas) if is_service else _workflow(workflow)
    text: str = yaml.dump(
        top,
        Dumper=_Dumper,
        sort_keys=False,
        allow_unicode=True,
        width=100,
        default_flow_style=False,
    )
    hold = textwrap.wrap(describe_hold(workflow), 98)
    return "".join(f"# {line}\n" for line in hold) + text


def _service(workflow: Workflow, replicas: int | None) -> dict[str, Any]:
    (task,), service = workflow.tasks, workflow.service or Service()
    endpoint = task.endpoint or Endpoint()
    top: dict[str, Any] = {"service": workflow.name}
    if workflow.description:
        top["description"] = workflow.description
    if scaling := service.scaling:
        top["replicas"] = {
            "min": scaling.min,
            "max": scaling.max,
            "target": scaling.target,
            "down_after": format_duration(scaling.down_after),
        }
    elif replicas is not None:
        top["replicas"] = replicas
    if task.model is not None:
        top |= _action(Task(task.name, task.model))
    top |= _action(task)
    if service.concurrency is not None:
        top["concurrency"] = service.concurrency
    if service.drain is not None:
        top["drain"] = format_duration(service.drain)
    if (record := service.record) is not None:
        top["record"] = {
            "sample": f"{100 * record.sample:.10g}%",
            "keep": format_duration(record.keep),
            "size": format_size(record.size),
        }
    elsewhere = ("exclusive", "update", "scaling", "concurrency", "drain")
    gates = ("checks_answers", "gate", "compares", "max_disagreement")
    update = _changed(service, Service(), (*elsewhere, *gates, "record", "exposed"))
    if service.update is not None:
        update |= write_steps(service.update, _changed(service.update, StepwiseUpdate()))
    if not service.checks_answers:
        update.setdefault("gates", {})["answers"] = False
    if not service.compares:
        update.setdefault("gates", {})["compare"] = False
    if (limit := service.max_disagreement) is not None:
        update.setdefault("gates", {})["disagreement"] = f"{round(100 * limit, 4):g}%"
    if service.gate is not None:
        update.setdefault("gates", {})["workflow"] = service.gate
    if endpoint.ready_within != Endpoint().ready_within and endpoint.ready_within is not None:
        update["ready_within"] = format_duration(endpoint.ready_within)
    is_model = isinstance(task.action, Serve)
    health = _changed(endpoint.health, HealthCheck(MODEL_HEALTH if is_model else None))
    found = {"health": health, "resources": _resources(task.resources), "update": update}
    top |= {name: fields for name, fields in found.items() if fields}
    flags = ("exclusive", service), ("exposed", service), ("strip_path", endpoint)
    top |= {name: True for name, value in flags if getattr(value, name)}
    if not endpoint.port:
        top["port"] = False
    if endpoint.repeat != is_model:
        top["repeat"] = endpoint.repeat
    apart = ("name", "action", "after", "python", "slots", "lease", "endpoint", "model")
    return top | _changed(task, Task(task.name, task.action), apart) | _needs(task)


def _needs(task: Task) -> dict[str, Any]:
    """Returns the options for placement that a file writes differently from `Task`."""
    shown: dict[str, Any] = {}
    if task.resources != Resources():
        shown["resources"] = _resources(task.resources)
    if task.labels:
        shown["labels"] = {name: _one_or_list(values) for name, values in task.labels.items()}
    if task.preemptible is not None:
        shown["preemptible"] = format_duration(task.preemptible) if task.preemptible else True
    return shown


def _resources(resources: Resources) -> dict[str, Any]:
    shown = _changed(resources, Resources())
    for name in shown.keys() & {"memory", "max_memory", "gpu_memory"}:
        shown[name] = format_size(shown[name])
    if resources.cpu:
        shown["cpu"] = resources.cpu / 1000
    if resources.gpu:
        whole, share = divmod(resources.gpu, WHOLE_GPU)
        shown["gpu"] = resources.gpu / WHOLE_GPU if share else whole
    if resources.gpu_type:
        shown["gpu_type"] = _one_or_list(resources.gpu_type)
    return shown


def _one_or_list(values: tuple[str, ...]) -> str | list[str]:
    return values[0] if len(values) == 1 else list(values)


def _workflow(workflow: Workflow) -> dict[str, Any]:
    top: dict[str, Any] = {"workflow": workflow.name}
    if workflow.description:
        top["description"] = workflow.description
    if workflow.imported_from:
        top["imported_from"] = workflow.imported_from
    if workflow.tags:
        top["tags"] = list(workflow.tags)
    if workflow.owners:
        top["owners"] = list(workflow.owners)
    if workflow.renamed_from:
        top["renamed_from"] = workflow.renamed_from
    if workflow.schedule is not None:
        top["schedule"] = _schedule(workflow.schedule)
    if workflow.schedules:
        top["schedule"] = {
            name: _schedule(schedule) for name, schedule in workflow.schedules.items()
        }
    if workflow.deadline is not None:
        top["deadline"] = _changed(workflow.deadline, Deadline())
    if workflow.repair is not None:
        age = workflow.repair.within
        within = "all" if age == ANY_AGE else format_duration(age)
        top["repair"] = {"within": within, "max_parallel": workflow.repair.max_parallel}
    if workflow.notify:
        top["notify"] = [{"on": list(rule.on), "to": rule.to} for rule in workflow.notify]
    if workflow.params:
        top["params"] = {param.name: param_fields(param) for param in workflow.params}
    blank = Workflow("", ())
    for name in ("on_failure", "atomic", "max_active_runs", "max_active_tasks", "overlap"):
        if getattr(workflow, name) != getattr(blank, name):
            top[name] = getattr(workflow, name)
    if workflow.timeout is not None:
        top["timeout"] = format_duration(workflow.timeout)
    if workflow.returns is not None:
        top["returns"] = workflow.returns
    shared = _shared_requires(workflow.tasks)
    if shared:
        top["requires"] = list(shared)
    tasks = {task.name: _task(task) for task in workflow.tasks}
    for task in workflow.tasks:
        if shared and task.requires == shared:
            del tasks[task.name]["requires"]
        elif shared and task != with_default(task, shared):
            tasks[task.name].setdefault("requires", [])
    top["tasks"] = tasks
    return top


def _shared_requires(tasks: tuple[Task, ...]) -> tuple[str, ...]:
    """Returns the requirements that most of the tasks have in common, if more than one has some."""
    counts = Counter(task.requires for task in tasks if task.requires)
    (shared, count) = counts.most_common(1)[0] if counts else ((), 0)
    return shared if count > 1 else ()


def _schedule(schedule: Schedule) -> dict[str, Any]:
    return _changed(schedule, Schedule(), ("tz", "inherits_tz") if schedule.inherits_tz else ())


def _changed(value: Any, blank: Any, skip: tuple[str, ...] = ()) -> dict[str, Any]:
    """Returns the fields of the struct `value` that differ from those of `blank`, as YAML has
    them."""
    found = {}
    for name in value.__struct_fields__:
        item = getattr(value, name)
        if name not in skip and item != getattr(blank, name):
            if name in _DURATIONS and type(item) is int:  # `after` can also be names.
                item = format_duration(item) if item != KEEP else "keep"
            found[name] = list(item) if isinstance(item, tuple) else item
    return found


def _task(task: Task) -> dict[str, Any]:
    shown = _action(task)
    after = _after(task)
    if after:
        shown["after"] = after[0] if len(after) == 1 and isinstance(after[0], dict) else after
    blank = Task(task.name, task.action)
    apart = ("name", "action", "after", "retry", "python", "either", "failed", "ended")
    shown |= _changed(task, blank, apart) | _needs(task)
    if isinstance(task.action, Python) and task.dynamic != "driver" and not task.reuse:
        shown["reuse"] = False  # Reading it back would give it the default.
    if task.pool is not None:
        name, places = task.pool.pool, task.pool.places
        shown["pool"] = name if places == 1 else {name: places}
    if shown.pop("pools", None):
        shown["pool"] = {claim.pool: claim.places for claim in task.pools}
    if task.airflow is not None:
        shown["airflow"] = msgspec.json.decode(msgspec.json.encode(task.airflow))
    if task.reads:
        shown["reads"] = msgspec.json.decode(msgspec.json.encode(task.reads))
    if task.writes:
        shown["writes"] = msgspec.json.decode(msgspec.json.encode(task.writes))
    if task.retry != Retry():
        shown["retry"] = _changed(task.retry, Retry())
    return shown


def _after(task: Task) -> list[str | dict[str, str | list[str]]]:
    """Returns the upstream tasks as `after` has them, without those that templates imply."""
    used = references_of(task)
    shown: list[str | dict[str, str | list[str]]] = [
        name for name in task.after if name not in used.tasks
    ]
    implied = [set(group) for group in used.either]
    for word in ("either", "failed", "ended"):
        shown += [
            {word: list(group) if len(group) > 1 else group[0]}
            for group in getattr(task, word)
            if word != "either" or set(group) not in implied
        ]
    return shown


def _action(task: Task) -> dict[str, Any]:
    match task.action:
        case Shell(command=command):
            return {"shell": command}
        case Sleep(duration=duration):
            return {"sleep": format_duration(duration)}
        case Python(call=call, args=args, computed=computed):
            python: dict[str, Any] = {"call": call}
            if args:
                python["args"] = args
            if computed:
                python["computed"] = list(computed)
            if task.python is not None:
                python["interpreter"] = task.python
            return {"python": python}
        case Http() as http:
            top = {"connection": http.connection} if http.connection is not None else {}
            top |= {"url": http.url} if http.url or not top else {}
            return {"http": {**top, **_changed(http, Http(""), ("url", "connection"))}}
        case Sql() as sql:
            found = _CONNECTION.fullmatch(sql.url)
            top = {"connection": found[1]} if found else {"url": sql.url}
            return {"sql": {**top, **_changed(sql, Sql(""), ("url",))}}
        case Notebook() as notebook:
            return {"notebook": _changed(notebook, Notebook())}
        case Serve() as serve:
            version = None if serve.alias else serve.version
            top = {"model": str(ModelReference(serve.model, serve.alias, version))}
            batch = {} if serve.batch == Serve("").batch else {"most": serve.batch}
            if serve.rows is not None:
                batch["rows"] = serve.rows
            return {**top, "batch": batch} if batch else top
        case Score() as score:
            source = list(score.source) if len(score.source) > 1 else score.source[0]
            shown = {"model": score.model, "in": source, "out": score.target}
            others = _changed(score, Score("", (), ""), ("model", "source", "target"))
            return {"score": shown | others}
        case StartWorkflow() as start:
            return {
                "workflow": _changed(start, StartWorkflow(""))
                if start != StartWorkflow(start.name)
                else start.name
            }
        case Wait() as wait:
            return {"wait": _changed(wait, Wait())}
        case Approve() as approve:
            asked = _changed(approve, Approve(""))
            if approve.fields:
                asked["fields"] = {field.name: param_fields(field) for field in approve.fields}
            return {"approve": asked}


def equal_but_bundle(first: Workflow, second: Workflow) -> bool:
    """Returns True if two workflows are equal apart from their bundles."""
    blank = {"bundle": None}
    replace = msgspec.structs.replace
    return replace(first, **blank).content() == replace(second, **blank).content()
