"""Checks a single task: the ranges of its options, the fields of its action, and its templates."""

from __future__ import annotations

import re
from collections.abc import Iterator

from grampus.domain.client_variables import CLIENT_VARIABLES
from grampus.domain.cluster.lease import KEEP, MIN_LEASE_MS
from grampus.domain.definition.groups import GROUP_NAME
from grampus.domain.definition.python_calls import CALL, STARRED
from grampus.domain.definition.requirements import MAX_LINES, MAX_LIST, canonical_lines, local_path
from grampus.domain.graph import Templated, templated_fields
from grampus.domain.model import is_model_name, read_reference
from grampus.domain.scalars.duration import MAX_DURATION_MS, format_duration
from grampus.domain.scalars.json_value import json_fault
from grampus.domain.templates.brace_checks import Names, check_braces, check_keys
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import check_quoting, check_raw, is_template, references_in
from grampus.domain.validation.approvals import check_approve
from grampus.domain.validation.datasets import check_datasets
from grampus.domain.validation.maps import check_map
from grampus.domain.validation.requests import (
    IDENTIFIER,
    Fault,
    check_http,
    check_notebook,
    check_range,
    check_sql,
)
from grampus.domain.validation.resources import check_resources
from grampus.domain.validation.secrets import check_secret_options, check_secret_place
from grampus.domain.validation.start import check_start
from grampus.domain.validation.waits import check_waiting
from grampus.domain.workflow import (
    Approve,
    Http,
    Notebook,
    Python,
    Retry,
    Score,
    Serve,
    Shell,
    Sleep,
    Sql,
    StartWorkflow,
    Task,
    Wait,
)
from grampus.errors import Problem
from grampus.ids import is_name

#: Maximum number of requests that a model computes at once.
MAX_BATCH = 4096
#: Maximum number of rows that a `score` task gives to a model at once, and of tasks that share the
#: work.
MAX_SCORE_BATCH, MAX_PARTS = 1_000_000, 1_000
#: Maximum number of pools of one task.
MAX_CLAIMS = 32
#: Maximum number of places of a pool, and of places that a task can need.
MAX_PLACES = 100_000
_DOTTED = re.compile(r"[A-Za-z_]\w*(\.[A-Za-z_]\w*)*\Z")
_TASK_GROUP = re.compile(r"(?=.{1,1000}\Z)[\w-]+(\.[\w-]+)*\Z")
_GROUP = re.compile(rf"{GROUP_NAME}\Z")
_SERVICE = "letters, digits and _, such as spark"
_ENV = re.compile(r"[A-Za-z_][A-Za-z0-9_]*\Z", re.ASCII)


def check_task(task: Task, names: Names) -> Iterator[Problem]:
    """Yields all problems of `task` that do not depend on other tasks. Their fields begin with
    `tasks.NAME`."""
    prefix = f"tasks.{task.name}"
    checks = (
        _check_retry(task.retry),
        _check_options(task),
        check_waiting(task),
        _check_action(task),
        check_secret_options(task),
        check_map(task),
        check_resources(task),
        check_datasets(task),
    )
    for field, message, found, allowed in (problem for part in checks for problem in part):
        yield Problem(message, None, None, f"{prefix}.{field}", found, allowed)
    for part in templated_fields(task):
        yield from _check_template(prefix, part, names, task)


def _duration(field: str, value: int, low: int = 0) -> Iterator[Fault]:
    if not low <= value <= MAX_DURATION_MS:
        found = format_duration(value) if value >= 0 else str(value)
        yield field, "out of range", found, f"{format_duration(low)} to ten years"


def _check_retry(retry: Retry) -> Iterator[Fault]:
    yield from check_range("retry.max", retry.max, 0, 1000)
    yield from check_range("retry.factor", retry.factor, 1, 100)
    yield from check_range("retry.jitter", retry.jitter, 0, 1)
    yield from _duration("retry.delay", retry.delay)
    yield from _duration("retry.max_delay", retry.max_delay)
    for code in retry.on_exit or ():
        yield from check_range("retry.on_exit", code, 1, 255)
    for name in retry.on_exception or ():
        if not _DOTTED.match(name):
            allowed = "names such as ValueError or requests.Timeout"
            yield "retry.on_exception", "not a valid exception name", repr(name), allowed


def _check_options(task: Task) -> Iterator[Fault]:
    if task.timeout is not None:
        yield from _duration("timeout", task.timeout, 1)
    if task.lease is not None and task.lease != KEEP:
        yield from _duration("lease", task.lease, MIN_LEASE_MS)
    yield from _duration("grace", task.grace)
    if task.keep is not None:
        yield from _duration("keep", task.keep, 1)
    if task.endpoint is None and task.dynamic != "driver":
        # An Airflow task that waits for another DAG has no slot.
        yield from check_range("slots", task.slots, 1 if task.airflow is None else 0, 1024)
    yield from check_range("priority", task.priority, -1000, 1000)
    yield from check_range("max_lost", task.max_lost, 0, 1000)
    if not _GROUP.match(task.group):
        allowed = "letters, digits, `_`, `.`, `-`, at most 64"
        yield "group", "not a valid group name", repr(task.group), allowed
    if task.task_group and not _TASK_GROUP.match(task.task_group):
        allowed = "letters, digits, `_` and `-`, with dots between nested groups, at most 1,000"
        yield "task_group", "not a valid name of a task group", repr(task.task_group), allowed
    if task.spark is not None:
        if not is_name(task.spark):
            yield "spark", "not a valid name of a service", repr(task.spark), _SERVICE
        if not isinstance(task.action, Shell | Python | Notebook):
            yield "spark", "is for shell, python and notebook tasks only", repr(task.spark), None
    if task.reuse and not isinstance(task.action, Python | StartWorkflow):
        kind = str(task.action.__struct_config__.tag)
        text = f"only python tasks can share a process: remove it from this {kind} task"
        yield "reuse", text, None, None
    yield from _check_requires(task)
    yield from _check_pool(task)
    for name, text in task.env.items():
        if not _ENV.match(name):
            yield f"env.{name}", "not a valid variable name", repr(name), "letters, digits and _"
        elif name.startswith("GRAMPUS_") and name not in CLIENT_VARIABLES:
            allowed = f"other names, and {', '.join(CLIENT_VARIABLES)}"
            yield f"env.{name}", "names with GRAMPUS_ are set by Grampus itself", None, allowed
        if "\0" in text:
            yield f"env.{name}", "a variable cannot hold a NUL character", None, None
    for name, value in (("cwd", task.cwd), ("python.interpreter", task.python)):
        if value is not None and (not value or "\0" in value):
            yield name, "not a valid path", repr(value), None
    if task.python is not None and is_template(task.python):
        yield "python.interpreter", "cannot be a template", repr(task.python), None
    if task.python is not None and not isinstance(task.action, Python):
        yield (
            "python.interpreter",
            "an interpreter is for python tasks only",
            repr(task.python),
            None,
        )


def _check_requires(task: Task) -> Iterator[Fault]:
    if not task.requires:
        return
    if isinstance(task.action, Http | Sleep):
        kind = str(task.action.__struct_config__.tag)
        yield "requires", f"a task of kind {kind} runs no code that needs packages", None, None
    if isinstance(task.action, Serve) and any(map(local_path, task.requires)):
        text = "a model service has no files: name the packages where the model is added"
        yield "requires", text, None, None
    if task.python is not None:
        text = "an interpreter has packages of its own: use either `requires` or `interpreter`"
        yield "requires", text, None, None
    if len(task.requires) > MAX_LINES or sum(map(len, task.requires)) > MAX_LIST:
        yield "requires", "the list is too long: leave out hashes", None, f"{MAX_LIST} characters"
    try:
        canonical_lines(task.requires)
    except ValueError as error:
        yield "requires", str(error), None, None


def _check_pool(task: Task) -> Iterator[Fault]:
    if not task.claims:
        return
    if len(task.claims) > MAX_CLAIMS:
        yield "pool", "too many pools", str(len(task.claims)), f"at most {MAX_CLAIMS}"
    if len({claim.pool for claim in task.claims}) < len(task.claims):
        yield "pool", "a pool is named twice", None, "{NAME: 2} for two places"
    for claim in task.claims:
        if not is_name(claim.pool):
            allowed = "letters, digits and _, such as warehouse"
            yield "pool", "not a valid name of a pool", repr(claim.pool), allowed
        yield from check_range("pool", claim.places, 1, MAX_PLACES)
    if isinstance(task.action, StartWorkflow | Wait):
        kind = str(task.action.__struct_config__.tag)
        text = f"a task of kind {kind} runs nothing itself, so it has no place in a pool"
        yield "pool", text, None, None


def _check_action(task: Task) -> Iterator[Fault]:
    if task.model is not None:
        yield from _check_serve(task.model)
    match task.action:
        case Shell(command=command):
            if not command.strip():
                yield "shell", "the command is empty", None, None
            if "\0" in command:
                yield "shell", "a command cannot hold a NUL character", None, None
        case Python() as python:
            if not CALL.match(python.call):
                yield (
                    "python.call",
                    "does not name a function",
                    repr(python.call),
                    "module:function",
                )
            for name in python.computed:
                if not isinstance(python.args.get(name), list):
                    yield "python.computed", "does not name a recorded expression", repr(name), None
            for name, value in python.args.items():
                if name != STARRED and not IDENTIFIER.match(name):
                    yield f"python.args.{name}", "not a valid argument name", repr(name), None
                if fault := json_fault(value):
                    yield f"python.args.{name}", fault, None, None
        case Http() as http:
            yield from check_http(http)
        case Sql() as sql:
            yield from check_sql(sql)
        case Notebook() as notebook:
            yield from check_notebook(notebook)
            if task.cwd is not None and notebook.folder in ("read", "write"):
                text = f"with `folder: {notebook.folder}`, cells start in the notebook's folder"
                yield "cwd", f"{text}: remove one of the two", repr(task.cwd), None
        case Serve() as serve:
            yield from _check_serve(serve)
        case Score() as score:
            yield from _check_score(score)
        case StartWorkflow() as start:
            yield from check_start(task, start)
        case Approve() as approve:
            yield from check_approve(task, approve)
            yield from _duration("approve.expires", approve.expires, 1_000)
        case Sleep(duration=duration):
            yield from _duration("sleep", duration)


def _check_serve(serve: Serve) -> Iterator[Fault]:
    if not is_model_name(serve.model) or not (serve.alias is None or is_model_name(serve.alias)):
        found = serve.model if serve.alias is None else f"{serve.model}@{serve.alias}"
        yield "model", "names no model", repr(found), "such as delay@prod or delay@3"
    if serve.version is not None:
        yield from check_range("model", serve.version, 1, 10**9)
    yield from check_range("batch.most", serve.batch, 1, MAX_BATCH)
    if serve.rows is not None:
        yield from check_range("batch.rows", serve.rows, 1, 1_000_000)


def _check_score(score: Score) -> Iterator[Fault]:
    if read_reference(score.model) is None:
        yield "score.model", "names no model", repr(score.model), "such as delay@prod or delay@3"
    if not score.source:
        yield "score.in", "names no files", None, "a path or pattern, such as parts/*.parquet"
    for field, path in (*(("in", path) for path in score.source), ("out", score.target)):
        if not path or "\0" in path:
            yield f"score.{field}", "not a valid path", repr(path), None
    for name, value in score.params.items():
        if fault := json_fault(value):
            yield f"score.params.{name}", fault, None, None
    for old, new in score.rename.items():
        if not old or not new:
            yield "score.rename", "has an empty name", None, "such as {label: predicted_label}"
    yield from check_range("score.batch", score.batch, 1, MAX_SCORE_BATCH)
    yield from check_range("score.parts", score.parts, 1, MAX_PARTS)
    yield from check_range("score.part", score.part, 0, score.parts - 1)


def _check_template(prefix: str, part: Templated, names: Names, task: Task) -> Iterator[Problem]:
    field = f"{prefix}.{part.field}"
    try:
        check_secret_place(part, references_in(part.value), task)
        if part.kind == "shell":
            check_quoting(part.value)
        elif part.kind == "sql" and part.value is not None:
            check_raw(part.value)
        check_braces(part.value, names)
        check_keys(part.value, names, sent=part.field == "http.json")
    except TemplateError as error:
        many = isinstance(part.value, str) and "\n" in part.value.strip()
        yield Problem(str(error) if many else error.message, field=field)
