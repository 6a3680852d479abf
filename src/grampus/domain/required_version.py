"""Determines which apply version a workflow definition needs.

A released server stops at a field, or at a value of a field, that it does not know. A definition
with something new is therefore written to the ledger only as `ApplyWorkflow2`, with the version
that it needs, and only when every server supports that version.

A new field of `Task` gets its entry in NEW_FEATURES from `task_options`. Any other new field of a
definition, and a new value of an old field (a type of params, a kind of task, a filter of
templates), needs one here, with the apply version that is not released yet.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import msgspec

from grampus.domain.client_variables import CLIENT_VARIABLES
from grampus.domain.datasets.latest import has_latest
from grampus.domain.datasets.options import DATASET_OPTIONS, has_read_options, has_write_options
from grampus.domain.definition.canonical_forms import has_own_order
from grampus.domain.definition.feature_versions import BOOKING_VERSION, FOLDER_VERSION
from grampus.domain.definition.import_path import IMPORT_PATH
from grampus.domain.definition.project_lines import has_project
from grampus.domain.definition.python_calls import has_new_call
from grampus.domain.flow.rules import has_rules
from grampus.domain.graph import references_of, templated_fields
from grampus.domain.param_schema import Declared
from grampus.domain.resources.booking import has_new_resources
from grampus.domain.schedules.awaited_tick import ALL
from grampus.domain.schedules.event_request import REQUEST_ROOTS
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.schedules.schedule_params import uses_request
from grampus.domain.secrets.secret_names import secret_names
from grampus.domain.strict_rules import has_conditions, reads_cleaned
from grampus.domain.task_options import TASK_OPTIONS, is_set
from grampus.domain.templates.covered import COVERED
from grampus.domain.templates.expressions.date_filters import DATE_FILTERS
from grampus.domain.templates.expressions.dolphinscheduler.values import DOLPHIN_FILTERS
from grampus.domain.templates.references import ITEM, NEW_TICK_FIELDS, TemplateError
from grampus.domain.templates.template import is_template, may_contain, references, texts_in
from grampus.domain.templates.zip_lists import ZIP
from grampus.domain.workflow import (
    Approve,
    Http,
    Notebook,
    Param,
    Python,
    Resources,
    Schedule,
    Score,
    Serve,
    Sql,
    StartWorkflow,
    Task,
    Wait,
    Workflow,
)


class Feature(NamedTuple):
    """A feature of definitions that was added after the first apply version."""

    #: The apply version that introduced it.
    version: int
    #: The field as `Struct.field`, or the value as `Struct.field=value`. For expressions:
    #: `Template.call=filter` or `Template.call=type.method` for functions that they can call,
    #: `Template.root=name` for root names, and `Template.tick=name` for fields of `tick`.
    field: str
    #: Description for messages that begin with "this workflow needs".
    what: str
    used: Callable[[Workflow], bool]


def _param(field: str, what: str, used: Callable[[Param], bool]) -> Feature:
    return Feature(2, f"Param.{field}", what, lambda workflow: any(map(used, workflow.params)))


def _task(field: str, what: str, used: Callable[[Task], bool], version: int = 3) -> Feature:
    return Feature(version, f"Task.{field}", what, lambda workflow: any(map(used, workflow.tasks)))


def _kind(
    version: int,
    kind: type[Notebook | Serve | Score | StartWorkflow | Wait | Approve],
    what: str,
    later: tuple[str, ...] = (),
) -> tuple[Feature, ...]:
    """Returns the features that belong to a kind of task, without the fields in `later`."""

    def has_one(workflow: Workflow) -> bool:
        return any(isinstance(task.action, kind) for task in workflow.tasks)

    return tuple(
        Feature(version, f"{kind.__name__}.{name}", what, has_one)
        for name in kind.__struct_fields__
        if name not in later
    )


def _wait(field: str, what: str, used: Callable[[Wait], bool], version: int = 8) -> Feature:
    def has_one(workflow: Workflow) -> bool:
        return any(isinstance(task.action, Wait) and used(task.action) for task in workflow.tasks)

    return Feature(version, f"Wait.{field}", what, has_one)


def _request_field(kind: type[Sql | Http], field: str, version: int) -> Feature:
    default = getattr(kind(""), field)

    def has_one(workflow: Workflow) -> bool:
        actions = (task.action for task in workflow.tasks if isinstance(task.action, kind))
        return any(getattr(action, field) != default for action in actions)

    return Feature(version, f"{kind.__name__}.{field}", f"`{field}`", has_one)


def _operator(field: str, what: str) -> Feature:
    def has_one(workflow: Workflow) -> bool:
        return any(getattr(task.airflow, field, None) for task in workflow.tasks)

    return Feature(10, f"Airflow.{field}", what, has_one)


def _waits_for_dag(task: Task) -> bool:
    return task.airflow is not None and not task.slots


def _has_assets(workflow: Workflow) -> bool:
    steps = filter(None, (task.airflow for task in workflow.tasks))
    return any(step.inlets or step.outlets is not None for step in steps)


def _notifies_of_warnings(workflow: Workflow) -> bool:
    return any("warning" in rule.on for rule in workflow.notify)


def _has_calls(workflow: Workflow) -> bool:
    actions = (task.action for task in workflow.tasks)
    return any(
        isinstance(each, StartWorkflow) and (each.call or each.untyped or each.classes)
        for each in actions
    )


def _has_computed(workflow: Workflow) -> bool:
    return any(isinstance(task.action, Python) and task.action.computed for task in workflow.tasks)


def _declared_types(workflow: Workflow) -> Iterator[Declared]:
    """Yields the params, the fields of approvals, and all types within them."""
    todo: list[Declared] = [*workflow.params]
    for task in workflow.tasks:
        if isinstance(task.action, Approve):
            todo += task.action.fields
    while todo:
        each = todo.pop()
        yield each
        items = each.items or ()
        todo += [*each.fields, *each.any_of, *(items if isinstance(items, tuple) else [items])]


def _has_durations(workflow: Workflow) -> bool:
    return any(each.type == "duration" for each in _declared_types(workflow))


def _has_fields(workflow: Workflow) -> bool:
    return any(each.fields for each in _declared_types(workflow))


def _has_home(workflow: Workflow) -> bool:
    return any(task.airflow and task.airflow.home for task in workflow.tasks)


def _has_report(workflow: Workflow) -> bool:
    return any(isinstance(task.action, Notebook) and task.action.report for task in workflow.tasks)


def _has_folder(workflow: Workflow) -> bool:
    actions = (task.action for task in workflow.tasks)
    return any(isinstance(action, Notebook) and action.folder is not None for action in actions)


def _has_model_params(workflow: Workflow) -> bool:
    return any(isinstance(task.action, Score) and task.action.params for task in workflow.tasks)


def _renames_outputs(workflow: Workflow) -> bool:
    return any(isinstance(task.action, Score) and task.action.rename for task in workflow.tasks)


def _names_version(workflow: Workflow) -> bool:
    return any(isinstance(t.action, Score) and t.action.version_column for t in workflow.tasks)


def _scores_datasets(task: Task) -> bool:
    return isinstance(task.action, Score) and bool(task.reads or task.writes)


def _marks_bad_rows(workflow: Workflow) -> bool:
    actions = (task.action for task in workflow.tasks)
    return any(isinstance(action, Score) and action.on_error != "fail" for action in actions)


def _has_connection(workflow: Workflow) -> bool:
    actions = (task.action for task in workflow.tasks)
    return any(isinstance(action, Http) and action.connection is not None for action in actions)


def _has_secrets(workflow: Workflow) -> bool:
    return any(secret_names(task).names for task in workflow.tasks)


def _has_cell_secrets(task: Task) -> bool:
    return bool(task.secrets) and not isinstance(task.action, Python)


def _leans_to_worker(workflow: Workflow) -> bool:
    return any(task.endpoint is not None and task.endpoint.leans_to for task in workflow.tasks)


def _prefers_worker(workflow: Workflow) -> bool:
    return any(task.endpoint is not None and task.endpoint.prefers for task in workflow.tasks)


def _calculates_dates(workflow: Workflow) -> bool:
    return _mentions(workflow, _DATES)


def _uses_dolphin_filters(workflow: Workflow) -> bool:
    return _mentions(workflow, _DOLPHIN)


def _uses_item(workflow: Workflow) -> bool:
    return _mentions(workflow, _ITEM)


def _mentions(workflow: Workflow, words: re.Pattern[str]) -> bool:
    """Returns True if a template uses a name in `References.newer` that `words` matches."""
    values: list[object] = [param.default for param in workflow.params]
    for schedule in schedules_of(workflow).values():
        values += [schedule.where, schedule.params, schedule.overlap_by]
    for task in workflow.tasks:
        values += [part.value for part in templated_fields(task)]
    return any(_has_newer(value, words) for value in values)


def _has_newer(value: object, words: re.Pattern[str]) -> bool:
    for text in texts_in(value):
        if is_template(text) and words.search(text):
            with suppress(TemplateError):
                if any(map(words.search, references(text).newer)):
                    return True
    return False


def uses_covered(workflow: Workflow) -> bool:
    """Returns True if a template uses `tick.covered`."""
    return COVERED.encode() in msgspec.json.encode(workflow.tasks) and _mentions(workflow, _COVERED)


def text_uses_covered(text: str) -> bool:
    return _has_newer(text, _COVERED)


def _has_keys(workflow: Workflow) -> bool:
    return any(param.keys or param.json_schema for param in workflow.params)


def _follows_events(workflow: Workflow) -> bool:
    return any(schedule.event is not None for schedule in schedules_of(workflow).values())


def _schedule(field: str, what: str, used: Callable[[Schedule], bool], version: int = 5) -> Feature:
    return Feature(version, field, what, lambda w: any(map(used, schedules_of(w).values())))


def _waits_for_each(task: Task) -> bool:
    return task.map is not None and (task.poll is not None or isinstance(task.action, Wait))


def _has_strict_conditions(task: Task) -> bool:
    return task.strict and (
        task.when is not None or not reads_cleaned(task) or has_conditions(task)
    )


def _lacks_port(workflow: Workflow) -> bool:
    return any(task.endpoint and not task.endpoint.port for task in workflow.tasks)


def _has_steps(workflow: Workflow) -> bool:
    return workflow.service is not None and workflow.service.update is not None


def _limits_rows(workflow: Workflow) -> bool:
    return any(task.served is not None and task.served.rows for task in workflow.tasks)


def _has_setting(workflow: Workflow, name: str) -> bool:
    return workflow.service is not None and getattr(workflow.service, name) is not None


def _uses_ends(workflow: Workflow) -> bool:
    """Returns True if a template uses `either(...)`, or the state of a task."""
    for task in workflow.tasks:
        values = [part.value for part in templated_fields(task)]
        if any(may_contain(value, word) for value in values for word in ("either", "state")):
            found = references_of(task)
            if found.either or found.states:
                return True
    return False


#: This search is cheaper than parsing each template.
_DATES = re.compile("|".join((*DATE_FILTERS, *NEW_TICK_FIELDS)))

_DOLPHIN = re.compile("|".join(DOLPHIN_FILTERS))
_COVERED = re.compile(COVERED)
_TRAILING = re.compile("trailing")
_THROUGH = re.compile("through")
_ZIP = re.compile(rf"\b{ZIP}\b")
_FILES = re.compile(r"\bfiles\b")
_ITEM = re.compile(rf"\b{ITEM}\b")

NEW_FEATURES: tuple[Feature, ...] = (
    _param("type=datetime", "params of type datetime", lambda param: param.type == "datetime"),
    _param("type=decimal", "params of type decimal", lambda param: param.type == "decimal"),
    _param("type=dict", "params of type dict", lambda param: param.type == "dict"),
    _param("items", "params with types of elements", lambda param: param.items is not None),
    _param("nullable", "params that may be null", lambda param: param.nullable),
    _param("choices", "params with choices", lambda param: bool(param.choices)),
    _param("any_of", "params of several types", lambda param: bool(param.any_of)),
    _task("endpoint", "tasks with a port", lambda task: task.endpoint is not None),
    _task("resources", "booked resources", lambda task: task.resources != Resources()),
    _task("resources=tasks", "GPUs, or `resources` for tasks", has_new_resources, BOOKING_VERSION),
    _task("spark", "tasks that use a Spark service", lambda task: task.spark is not None),
    _task("requires", "tasks with an environment", lambda task: bool(task.requires), 4),
    _task("requires=project", "projects that uv installs", lambda t: has_project(t.requires), 9),
    _task(f"env={IMPORT_PATH}", "projects", lambda task: IMPORT_PATH in task.env, 9),
    _task("requires=order", "ordered index options", lambda t: has_own_order(t.requires), 8),
    *(
        Feature(4, field, "secrets and connections", _has_secrets)
        for field in (
            "Task.secrets",
            "Template.root=secrets",
            "Template.root=connections",
            "Template.call=file",
        )
    ),
    *(_request_field(Sql, name, 12) for name in ("transaction", "out_params")),
    *(_request_field(Http, name, 12) for name in ("expect_body", "reject_body")),
    *(
        Feature(12, f"Template.call={name}", "DolphinScheduler's values", _uses_dolphin_filters)
        for name in DOLPHIN_FILTERS
    ),
    Feature(12, "Workflow.imported_from", "`imported_from`", lambda w: bool(w.imported_from)),
    Feature(4, "Http.connection", "connections", _has_connection),
    *_kind(3, Notebook, "notebooks", later=("folder", "report")),
    Feature(FOLDER_VERSION, "Notebook.folder", "folders of notebooks", _has_folder),
    Feature(8, "Notebook.report", "reports of notebooks", _has_report),
    *_kind(4, Serve, "model services", later=("rows",)),
    Feature(10, "Serve.rows", "a limit of the rows in a batch", _limits_rows),
    *_kind(
        4, Score, "scoring with models", later=("params", "rename", "on_error", "version_column")
    ),
    Feature(8, "Score.params", "params of models", _has_model_params),
    Feature(10, "Score.rename", "renamed outputs of models", _renames_outputs),
    *(
        Feature(10, f"Score.on_error{value}", "marks for bad rows", _marks_bad_rows)
        for value in ("", "=fail", "=mark")
    ),
    Feature(4, "Service.update", "updates in steps", _has_steps),
    *(
        Feature(4, f"Schedule.{name}", "schedules that follow events", _follows_events)
        for name in ("event", "where", "params")
    ),
    _schedule(
        "Schedule.params",
        "params for planned ticks",
        lambda schedule: schedule.params is not None and schedule.event is None,
    ),
    *(
        _schedule(f"Schedule.{name}", "starts after workflows", lambda each: bool(each.after))
        for name in ("after", "per")
    ),
    *(
        _schedule(f"Template.root={name}", "headers and queries of events", uses_request, 8)
        for name in REQUEST_ROOTS
    ),
    _schedule("Schedule.overlap_by", "`overlap_by`", lambda s: s.overlap_by is not None, 13),
    _schedule("Schedule.followers", "`followers`", lambda each: each.followers, 13),
    _schedule("Schedule.not_on", "days without ticks", lambda schedule: bool(schedule.not_on)),
    Feature(5, "Workflow.schedules", "several schedules", lambda w: bool(w.schedules)),
    *(
        _task(name, "conditions on other tasks", lambda task: has_rules(task), 5)
        for name in ("either", "failed", "ended", "cleanup", "optional")
    ),
    *(
        Feature(5, f"Template.{name}", "calculations with dates", _calculates_dates)
        for name in (
            *(f"call={filter}" for filter in DATE_FILTERS),
            *(f"tick={field}" for field in NEW_TICK_FIELDS),
        )
    ),
    *(
        _task(name, "tasks with `map`", lambda task: task.map is not None, 5)
        for name in ("map", "max_parallel", "max_failed")
    ),
    Feature(13, f"Template.tick={COVERED}", "`tick.covered`", uses_covered),
    Feature(5, f"Template.root={ITEM}", "tasks with `map`", _uses_item),
    _task("when", "conditions", lambda task: task.when is not None, 5),
    Feature(5, "Template.call=either", "templates that know how tasks have ended", _uses_ends),
    Feature(5, "Template.tasks=state", "templates that know how tasks have ended", _uses_ends),
    _task("poll", "tasks that poll", lambda task: task.poll is not None, 5),
    _task("pool", "pools", lambda task: task.pool is not None, 5),
    _task("map=waits", "`poll` and `wait` with `map`", _waits_for_each, 8),
    Feature(8, f"Template.call={ZIP}", "`zip` in templates", lambda w: _mentions(w, _ZIP)),
    Feature(8, "Template.field=files", "files of other tasks", lambda w: _mentions(w, _FILES)),
    _task("pools", "several pools for one task", lambda task: bool(task.pools), 8),
    *_kind(5, StartWorkflow, "tasks that start workflows", later=("call", "untyped", "classes")),
    Feature(10, "StartWorkflow.call", "calls of workflows", _has_calls),
    Feature(10, "StartWorkflow.untyped", "calls of workflows", _has_calls),
    Feature(10, "StartWorkflow.classes", "calls of workflows", _has_calls),
    *_kind(
        5,
        Wait,
        "tasks that wait",
        later=(
            "allow_missing",
            "newest",
            "order_only",
            "period",
            "strict",
        ),
    ),
    *_kind(8, Approve, "approvals"),
    Feature(5, "Workflow.returns", "workflows that return", lambda w: w.returns is not None),
    Feature(12, "Workflow.renamed_from", "`renamed_from`", lambda w: bool(w.renamed_from)),
    Feature(8, "Workflow.tags", "tags", lambda workflow: bool(workflow.tags)),
    Feature(8, "Workflow.owners", "owners", lambda workflow: bool(workflow.owners)),
    Feature(3, "Workflow.service", "services", lambda workflow: workflow.service is not None),
    Feature(9, "Notify.on=warning", "alerts about warnings", _notifies_of_warnings),
    Feature(4, "Workflow.notify", "alerts", lambda workflow: bool(workflow.notify)),
    Feature(4, "Workflow.deadline", "deadlines", lambda workflow: workflow.deadline is not None),
    _task(
        "env=GRAMPUS_SERVER",
        "variables for clients in `env`",
        lambda task: any(name in task.env for name in CLIENT_VARIABLES),
        8,
    ),
    _task("secrets=cells", "secrets in notebooks", _has_cell_secrets, 8),
    _task("connections", "connections in notebooks", lambda task: bool(task.connections), 8),
    Feature(13, "Endpoint.port", "services without a port", _lacks_port),
    Feature(8, "Endpoint.prefers", "preferred workers", _prefers_worker),
    Feature(11, "Endpoint.leans_to", "workers that break a tie", _leans_to_worker),
    *(
        _task(f"{option}=latest", "`@latest` for datasets", has_latest, 12)
        for option in DATASET_OPTIONS
    ),
    _task("reuse=run", "`reuse: run`", lambda task: task.reuse == "run", 13),
    Feature(13, "Workflow.why_unshared", "`reuse: run`", lambda w: bool(w.why_unshared)),
    _task("reads=options", "partitions or `read_only` for datasets", has_read_options, 13),
    _task("reads=score", "datasets for `score` tasks", _scores_datasets, 13),
    _task("writes=options", "partitions or `replace` for datasets", has_write_options, 13),
    Feature(13, "Template.call=trailing", "`trailing`", lambda w: _mentions(w, _TRAILING)),
    Feature(14, "Template.call=through", "`through`", lambda w: _mentions(w, _THROUGH)),
    Feature(14, "Workflow.data_rules", "`format: 3`", lambda w: w.data_rules != 0),
    Feature(12, "Workflow.atomic", "`atomic`", lambda workflow: workflow.atomic),
    Feature(11, "Workflow.is_job", "jobs with datasets", lambda workflow: workflow.is_job),
    _task("strict", "strict conditions", _has_strict_conditions, 8),
    _task("strict=cleanup", "partial outputs", lambda t: t.strict and reads_cleaned(t), 8),
    _schedule("Schedule.strict", "strict conditions", lambda schedule: schedule.strict, 8),
    _wait("strict", "strict waits", lambda wait: wait.strict),
    _wait("allow_missing", "waits with `allow_missing`", lambda wait: wait.allow_missing),
    _wait("order_only", "`order_only`", lambda wait: wait.order_only, 11),
    _wait("period", "waits with a `period`", lambda wait: wait.period is not None, 12),
    _wait("newest", "waits with `newest`", lambda wait: wait.newest, 13),
    _wait("period=all", "periods with `tick: all`", lambda w: bool(w.period) and w.tick == ALL, 13),
    _wait("tick=all", "waits with `tick: all`", lambda wait: wait.tick == ALL, 11),
    _schedule("Schedule.order_only", "`order_only`", lambda each: each.order_only, 11),
    _schedule("Schedule.inherits_tz", "inherited time zones", lambda each: each.inherits_tz, 8),
    _schedule("Schedule.paused", "schedules that begin paused", lambda each: each.paused, 9),
    _schedule("Schedule.overlap=latest", "`overlap: latest`", lambda s: s.overlap == "latest", 9),
    Feature(
        9,
        "Workflow.max_active_tasks",
        "`max_active_tasks`",
        lambda w: w.max_active_tasks is not None,
    ),
    Feature(
        9,
        "Service.scaling",
        "replicas that follow the load",
        lambda workflow: workflow.service is not None and workflow.service.scaling is not None,
    ),
    *(
        Feature(10, f"Service.{name}", f"`{name}`", partial(_has_setting, name=name))
        for name in ("concurrency", "drain")
    ),
    Feature(11, "Service.record", "recorded requests", partial(_has_setting, name="record")),
    Feature(11, "Score.version_column", "`version_column`", _names_version),
    Feature(11, "Service.gate", "a workflow as a gate", partial(_has_setting, name="gate")),
    Feature(
        11,
        "Service.checks_answers",
        "the gate `answers`",
        lambda workflow: workflow.service is not None and not workflow.service.checks_answers,
    ),
    Feature(
        12,
        "Service.compares",
        "the gate `compare`",
        lambda workflow: workflow.service is not None and not workflow.service.compares,
    ),
    Feature(
        12,
        "Service.max_disagreement",
        "the gate `disagreement`",
        partial(_has_setting, name="max_disagreement"),
    ),
    Feature(15, "Service.exposed", "`exposed`", lambda w: bool(w.service and w.service.exposed)),
    Feature(10, "Workflow.tested_params", "type tests of params", lambda w: bool(w.tested_params)),
    _task("slots=0", "tasks that wait for another DAG", _waits_for_dag, 10),
    _schedule("Schedule.assets", "assets", lambda each: each.assets is not None, 11),
    *(Feature(11, f"Airflow.{name}", "assets", _has_assets) for name in ("inlets", "outlets")),
    Feature(
        11,
        "Workflow.max_failed_runs",
        "`max_consecutive_failed_dag_runs`",
        lambda workflow: workflow.max_failed_runs != 0,
    ),
    Feature(11, "Airflow.home", "Airflow's home", _has_home),
    _operator("mapped_group", "mapped task groups"),
    _operator("max_per_dag", "`max_active_tis_per_dag`"),
    _operator("max_per_run", "`max_active_tis_per_dagrun`"),
    Feature(10, "Workflow.airflow_rules", "Airflow's scheduling", lambda w: w.airflow_rules != 0),
    Feature(10, "Workflow.warnings", "warnings on its runs", lambda w: bool(w.warnings)),
    _task("action=call", "`*args`, task factories or unusual file names", has_new_call, 10),
    Feature(9, "Python.computed", "computed arguments", _has_computed),
    Feature(9, "Param.type=duration", "params of type duration", _has_durations),
    Feature(9, "Param.fields", "params with fields", _has_fields),
    Feature(10, "Param.keys", "the params of a DAG", _has_keys),
    Feature(10, "Param.json_schema", "the params of a DAG", _has_keys),
    Feature(9, "Schema.fields", "params with fields", _has_fields),
    # `apply` encodes the definition of a service again, and all servers must get the same bytes.
    Feature(
        9,
        "Workflow.service=order",
        "ordered dicts in the arguments of a service",
        lambda workflow: workflow.service is not None and workflow.has_unsorted_values(),
    ),
)
NEW_FEATURES += tuple(
    _task(name, f"`{name}`", partial(is_set, option=name), option.since)
    for name, option in TASK_OPTIONS.items()
    if option.since > 1 and all(new.field != f"Task.{name}" for new in NEW_FEATURES)
)


def required_apply_version(workflow: Workflow) -> int:
    """Returns the apply version that a definition needs; 1 if it uses no new feature."""
    return newest_used(NEW_FEATURES, workflow) or 1


def newest_used(features: Sequence[Feature], workflow: Workflow) -> int:
    """Returns the highest version of the `features` that a definition uses; 0 if it uses none."""
    # Several features can have the same function `used`, which is called only once.
    questions = {new.used: new.version for new in features}
    newest_first = sorted(questions.items(), key=lambda each: -each[1])
    return next((version for used, version in newest_first if used(workflow)), 0)


def describe_new_features(workflow: Workflow, known: int) -> str:
    """Describes the features that a cluster at apply version `known` lacks, as the beginning of a
    sentence."""
    newer = [new.what for new in NEW_FEATURES if new.version > known and new.used(workflow)]
    return f"this workflow needs {', '.join(dict.fromkeys(newer))}"
