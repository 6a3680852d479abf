"""The features of tasks up to apply version 15, each with the version that brought it."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import partial

from grampus.domain.client_variables import CLIENT_VARIABLES
from grampus.domain.datasets.latest import has_latest
from grampus.domain.datasets.options import (
    DATASET_OPTIONS,
    has_read_options,
    has_write_options,
)
from grampus.domain.definition.canonical_forms import has_own_order
from grampus.domain.definition.import_path import IMPORT_PATH
from grampus.domain.definition.project_lines import has_project
from grampus.domain.definition.python_calls import has_new_call
from grampus.domain.graph import references_of, templated_fields
from grampus.domain.mentions import mentions, uses_covered
from grampus.domain.param_schema import Declared
from grampus.domain.required_version import Feature
from grampus.domain.resources.booking import has_new_resources
from grampus.domain.schedules.awaited_tick import ALL
from grampus.domain.task_options import TASK_OPTIONS, is_set
from grampus.domain.templates.covered import COVERED
from grampus.domain.templates.expressions.date_filters import DATE_FILTERS
from grampus.domain.templates.expressions.dolphinscheduler.values import DOLPHIN_FILTERS
from grampus.domain.templates.references import ITEM, NEW_TICK_FIELDS
from grampus.domain.templates.template import may_contain
from grampus.domain.templates.zip_lists import ZIP
from grampus.domain.workflow import (
    Approve,
    Http,
    Notebook,
    Python,
    Score,
    Sql,
    StartWorkflow,
    Task,
    Wait,
    Workflow,
)


def _task(field: str, what: str, used: Callable[[Task], bool], version: int) -> Feature:
    return Feature(version, f"Task.{field}", what, lambda workflow: any(map(used, workflow.tasks)))


def _kind(
    version: int,
    kind: type[StartWorkflow | Wait | Approve],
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


def _has_cell_secrets(task: Task) -> bool:
    return bool(task.secrets) and not isinstance(task.action, Python)


def _calculates_dates(workflow: Workflow) -> bool:
    return mentions(workflow, _DATES)


def _uses_dolphin_filters(workflow: Workflow) -> bool:
    return mentions(workflow, _DOLPHIN)


def _uses_item(workflow: Workflow) -> bool:
    return mentions(workflow, _ITEM)


def _lacks_port(workflow: Workflow) -> bool:
    return any(task.endpoint and not task.endpoint.port for task in workflow.tasks)


def _limits_rows(workflow: Workflow) -> bool:
    return any(task.served is not None and task.served.rows for task in workflow.tasks)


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
_TRAILING = re.compile("trailing")
_THROUGH = re.compile("through")
_ZIP = re.compile(rf"\b{ZIP}\b")
_FILES = re.compile(r"\bfiles\b")
_ITEM = re.compile(rf"\b{ITEM}\b")

FEATURES: tuple[Feature, ...] = (
    _task("resources=tasks", "GPUs, or `resources` for tasks", has_new_resources, 8),
    _task("requires=project", "projects that uv installs", lambda t: has_project(t.requires), 9),
    _task(f"env={IMPORT_PATH}", "projects", lambda task: IMPORT_PATH in task.env, 9),
    _task("requires=order", "ordered index options", lambda t: has_own_order(t.requires), 8),
    *(_request_field(Sql, name, 12) for name in ("transaction", "out_params")),
    *(_request_field(Http, name, 12) for name in ("expect_body", "reject_body")),
    *(
        Feature(12, f"Template.call={name}", "DolphinScheduler's values", _uses_dolphin_filters)
        for name in DOLPHIN_FILTERS
    ),
    Feature(8, "Notebook.folder", "folders of notebooks", _has_folder),
    Feature(8, "Notebook.report", "reports of notebooks", _has_report),
    Feature(10, "Serve.rows", "a limit of the rows in a batch", _limits_rows),
    Feature(8, "Score.params", "params of models", _has_model_params),
    Feature(10, "Score.rename", "renamed outputs of models", _renames_outputs),
    *(
        Feature(10, f"Score.on_error{value}", "marks for bad rows", _marks_bad_rows)
        for value in ("", "=fail", "=mark")
    ),
    *(
        Feature(5, f"Template.{name}", "calculations with dates", _calculates_dates)
        for name in (
            *(f"call={filter}" for filter in DATE_FILTERS),
            *(f"tick={field}" for field in NEW_TICK_FIELDS),
        )
    ),
    Feature(13, f"Template.tick={COVERED}", "`tick.covered`", uses_covered),
    Feature(5, f"Template.root={ITEM}", "tasks with `map`", _uses_item),
    Feature(5, "Template.call=either", "templates that know how tasks have ended", _uses_ends),
    Feature(5, "Template.tasks=state", "templates that know how tasks have ended", _uses_ends),
    Feature(8, f"Template.call={ZIP}", "`zip` in templates", lambda w: mentions(w, _ZIP)),
    Feature(8, "Template.field=files", "files of other tasks", lambda w: mentions(w, _FILES)),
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
        ),
    ),
    *_kind(8, Approve, "approvals"),
    _task(
        "env=GRAMPUS_SERVER",
        "variables for clients in `env`",
        lambda task: any(name in task.env for name in CLIENT_VARIABLES),
        8,
    ),
    _task("secrets=cells", "secrets in notebooks", _has_cell_secrets, 8),
    Feature(13, "Endpoint.port", "services without a port", _lacks_port),
    *(
        _task(f"{option}=latest", "`@latest` for datasets", has_latest, 12)
        for option in DATASET_OPTIONS
    ),
    _task("reuse=run", "`reuse: run`", lambda task: task.reuse == "run", 13),
    _task("reads=options", "partitions or `read_only` for datasets", has_read_options, 13),
    _task("reads=score", "datasets for `score` tasks", _scores_datasets, 13),
    _task("writes=options", "partitions or `replace` for datasets", has_write_options, 13),
    Feature(13, "Template.call=trailing", "`trailing`", lambda w: mentions(w, _TRAILING)),
    Feature(14, "Template.call=through", "`through`", lambda w: mentions(w, _THROUGH)),
    _wait("allow_missing", "waits with `allow_missing`", lambda wait: wait.allow_missing),
    _wait("order_only", "`order_only`", lambda wait: wait.order_only, 11),
    _wait("period", "waits with a `period`", lambda wait: wait.period is not None, 12),
    _wait("newest", "waits with `newest`", lambda wait: wait.newest, 13),
    _wait("period=all", "periods with `tick: all`", lambda w: bool(w.period) and w.tick == ALL, 13),
    _wait("tick=all", "waits with `tick: all`", lambda wait: wait.tick == ALL, 11),
    Feature(11, "Score.version_column", "`version_column`", _names_version),
    _task("slots=0", "tasks that wait for another DAG", _waits_for_dag, 10),
    *(Feature(11, f"Airflow.{name}", "assets", _has_assets) for name in ("inlets", "outlets")),
    Feature(11, "Airflow.home", "Airflow's home", _has_home),
    _operator("mapped_group", "mapped task groups"),
    _operator("max_per_dag", "`max_active_tis_per_dag`"),
    _operator("max_per_run", "`max_active_tis_per_dagrun`"),
    _task("action=call", "`*args`, task factories or unusual file names", has_new_call, 10),
    Feature(9, "Python.computed", "computed arguments", _has_computed),
    Feature(9, "Param.type=duration", "params of type duration", _has_durations),
    Feature(9, "Param.fields", "params with fields", _has_fields),
    Feature(9, "Schema.fields", "params with fields", _has_fields),
)
FEATURES += tuple(
    _task(name, f"`{name}`", partial(is_set, option=name), option.since)
    for name, option in TASK_OPTIONS.items()
    if option.sent and 5 <= option.since <= 15
)
