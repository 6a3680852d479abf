"""What becomes of each argument and feature of a DAG. Whatever is in no table is refused."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable, Iterator

from grampus.domain.airflow.facts import Finding

#: The names that `accept` in airflow.yaml takes. No DAG has `deferred_keeps_slot` or
#: `no_asset_events`, but files list them.
DIFFERENCES = (
    "late_start", "other_ticks", "deferred_keeps_slot", "no_effect", "no_asset_events",
    "missing_dag", "may_fail", "untested_version", "changed_dates", "other_settings", "no_email",
    "reads_variables", "other_schedule",
    "mapped_branches",
)  # fmt: skip
MINOR = "minor"
#: These need no `accept`, and get one note for all DAGs.
NOTED = (MINOR, "reads_variables")

#: Arguments that become part of the workflow.
TRANSLATED = frozenset({
    "dag_id", "description", "start_date", "end_date", "schedule", "max_active_tasks",
    "max_active_runs", "dagrun_timeout", "catchup", "tags", "is_paused_upon_creation", "task_id",
    "owner", "retries", "retry_delay", "retry_exponential_backoff", "max_retry_delay",
    "depends_on_past", "ignore_first_depends_on_past", "priority_weight", "weight_rule", "queue",
    "pool", "pool_slots", "execution_timeout", "trigger_rule", "max_active_tis_per_dagrun",
    "max_active_tis_per_dag", "task_concurrency", "schedule_interval", "timetable", "concurrency",
    "wait_for_downstream", "deferrable", "outlets",
})  # fmt: skip
#: Arguments that Airflow's library handles inside the attempt.
BY_LIBRARY = frozenset({
    "default_args", "template_searchpath", "template_undefined", "user_defined_macros",
    "user_defined_filters", "params", "jinja_environment_kwargs", "render_template_as_native_obj",
    "auto_register", "task_group", "dag", "email", "email_on_retry", "email_on_failure",
    "on_execute_callback", "on_failure_callback", "on_success_callback", "on_retry_callback",
    "on_skipped_callback", "pre_execute", "post_execute", "do_xcom_push", "multiple_outputs",
    "logger_name", "allow_nested_operators", "full_filepath",
})  # fmt: skip
#: Arguments that only change Airflow's web pages.
DISPLAYED = frozenset({
    "doc", "doc_md", "doc_json", "doc_yaml", "doc_rst", "owner_links", "dag_display_name",
    "task_display_name", "map_index_template", "default_view", "orientation",
})  # fmt: skip
SUPPORTED = TRANSLATED | BY_LIBRARY | DISPLAYED

_LATE_RULES = ("one_success", "one_failed", "one_done", "always")
_IGNORED = (
    "sla", "sla_miss_callback", "executor", "executor_config", "resources", "access_control",
    "max_consecutive_failed_dag_runs", "disable_bundle_versioning", "rerun_with_latest_version",
    "inlets", "a custom weight_rule", "the clearing by ExternalTaskMarker",
    "a task's own start_date", "start_from_trigger",
)  # fmt: skip
#: The name of the difference, and its text.
DIFFERENT = {
    **{name: ("no_effect", f"{name} has no effect") for name in _IGNORED},
    **{
        rule: ("late_start", f"with trigger_rule {rule}, it still waits for all upstream tasks")
        for rule in _LATE_RULES
    },
    "a mapped branch in Airflow 2": (
        "mapped_branches",
        "it decides for each map index, while Airflow 2 may apply one decision to all of them",
    ),
    "a mapped branch in Airflow 3": (
        "mapped_branches",
        "it skips tasks for each map index, while Airflow 3 may ignore that and run them all",
    ),
    "a mapped one_ rule": (
        "mapped_branches",
        "its trigger rule looks at its own map index, while Airflow 2 may look at all of them",
    ),
    "mail": ("no_email", "no email is sent until you add the connection smtp_default"),
    "mail in Airflow 2": (
        "no_email",
        "no email is sent until you set AIRFLOW__SMTP__SMTP_HOST under `env` in airflow.yaml",
    ),
}
REPLACE_SCHEDULE = 'replace it in airflow.yaml, as in `schedules: {DAG_ID: "0 6 * * *"}`'
#: What to do instead.
REFUSED = {
    "deadline": "use an alert rule",
    "fail_fast": "remove it",
    "fail_stop": "remove it",
    "SubDagOperator": "use a TaskGroup",
    "allowed_run_types": "remove it",
    "retry_policy": "use retries, and raise AirflowFailException to stop retrying",
    "wait_for_past_depends_before_skipping": "remove it",
    "run_as_user": "use a queue whose workers run as that user",
    "a mapped task group inside another": "expand one group over both lists",
    "an operator that asks a person": "use an `approve` task in a Grampus workflow",
    "a task's own end_date": "raise AirflowSkipException after that date",
    "@asset": "use @dag and @task",
    "a schedule on an asset alias": f"schedule on the assets themselves, or {REPLACE_SCHEDULE}",
    "a schedule with asset partitions": REPLACE_SCHEDULE,
    "a schedule on datasets with an end_date or a future start_date": "remove that date",
    "an asset watcher": f"post the events to the REST API, or {REPLACE_SCHEDULE}",
    "an asset alias as an inlet": "list the assets themselves",
}

#: Names in a DAG file that stand for something that fails an attempt.
_UNAVAILABLE = {
    **dict.fromkeys(
        ("provide_session", "create_session", "settings.Session", "DagRun.find", "DagModel",
         "get_task_instances", "get_task_instance", "get_dagrun"),
        "Airflow's database",
    ),
    **dict.fromkeys(("task_state_store", "asset_state_store"), "Airflow's state store"),
    "include_prior_dates": "the XComs of earlier runs",
    "fail_when_dag_is_paused": "the record of the other DAG",
}  # fmt: skip

#: Advice for a file whose import error contains the key. The first match counts.
_IMPORT_ADVICE = {
    "No module named 'airflow.providers": "Add its provider package to your requirements",
    "No module named 'airflow.": "Your version of Airflow doesn't have this module",
    "No module named": "Require its package, or add its folder to `paths` in airflow.yaml",
    "conn_id": "Add it with `grampus import airflow connections.json`",
    "No such file or directory: '/": "Your project's files are in $AIRFLOW_HOME, which is also the"
    " working directory",
    "while importing ": "Check that you pin the same versions as your Airflow installation",
}
_IMPORT_ADVICE_OF_3 = {
    "subdag": "SubDagOperator doesn't exist in Airflow 3, so use a TaskGroup",
    "airflow.contrib": "Import it from its provider package",
}
#: The provider is installed, but lacks a module or a name.
_REMOVED = re.compile(r"(named|from) 'airflow\.providers\.[\w.]+\.(operators|sensors|hooks)\b")
_OF_VERSION_2 = (
    "schedule_interval", "days_ago", "provide_context", "airflow.operators.", "'concurrency'",
)  # fmt: skip


def judge(uses: Iterable[str], line: int | None, task: str = "") -> Iterator[Finding]:
    """Yields the differences and refusals for what a DAG or task uses."""
    for name in uses:
        if name in DIFFERENT:
            difference, text = DIFFERENT[name]
            yield Finding(text, line, task, difference)
        elif name not in SUPPORTED:
            yield Finding(f"{name} isn't supported: {REFUSED.get(name, 'remove it')}", line, task)


def starts_late(rule: str, upstream: int, after_mapped: bool) -> bool:
    """Returns True if Airflow may start a task before all of its upstream tasks have ended."""
    return rule in _LATE_RULES and (after_mapped or upstream > (0 if rule == "always" else 1))


def likely_failures(tree: ast.AST, library: str = "") -> list[Finding]:
    """Warns of code that fails when it runs. This is only an early notice: the attempt checks."""
    found: dict[str, Finding] = {}
    for node in ast.walk(tree):
        match node:
            case ast.keyword(value=ast.Constant(value=False)):
                continue
            case ast.Attribute(value=ast.Name(id=owner)) if f"{owner}.{node.attr}" in _UNAVAILABLE:
                name = f"{owner}.{node.attr}"
            case ast.Name(id=name) | ast.Attribute(attr=name) | ast.arg(arg=name):
                pass
            case ast.keyword(arg=str(name)) | ast.Constant(value=str(name)):
                pass
            case _:
                continue
        if name == "created_dagruns":
            text = "the created_dagruns of an asset event may be empty, even if it has started runs"
            found.setdefault(name, Finding(text, node.lineno, difference="no_effect"))
        if (needed := _UNAVAILABLE.get(name)) is None or library.startswith("2."):
            continue
        if needed == "Airflow's database":
            text = f"{name} needs {needed}, so code that uses it fails, as it does in Airflow 3"
            found.setdefault(name, Finding(text, node.lineno, difference=MINOR))
        elif name == "include_prior_dates":
            text = (
                f"{name} lists the values of several runs oldest first, while Airflow leaves the"
                " order to its database. To get only the latest one, pass map_indexes=-1"
            )
            found.setdefault(name, Finding(text, node.lineno, difference=MINOR))
        else:
            text = f"{name} needs {needed}, so code that uses it fails"
            found.setdefault(name, Finding(text, node.lineno, difference="may_fail"))
    return list(found.values())


def with_advice(error: str, airflow: int, library: str = "") -> str:
    """Adds what to do to the error of an import. `airflow` is the version that the file was written
    for, and `library` the one that has imported it."""
    if airflow == 3 and any(word in error for word in _OF_VERSION_2):
        return (
            f"{error}. If the files were written for Airflow 2, pin that version and set"
            " `airflow: 2` in airflow.yaml"
        )
    advice = _IMPORT_ADVICE if library.startswith("2.") else _IMPORT_ADVICE_OF_3 | _IMPORT_ADVICE
    text = next((text for key, text in advice.items() if key in error), "")
    if _REMOVED.search(error):
        text = "This version of the provider doesn't have it: see its changelog"
    return f"{error}. {text}" if text else error
