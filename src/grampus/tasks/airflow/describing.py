"""Copies what matters about a parsed DAG into plain `DagFacts`."""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator, Mapping
from datetime import timedelta
from functools import cache
from types import SimpleNamespace
from typing import Any

from airflow.timetables.base import TimeRestriction
from msgspec.structs import replace

from grampus.domain.airflow.assets import assets_in, key_of
from grampus.domain.airflow.dates import interval_at, schedule_of, to_ms
from grampus.domain.airflow.facts import DagFacts, Finding, TaskFacts, Timetable, prefixes_of
from grampus.domain.airflow.tables import MINOR, REPLACE_SCHEDULE, SUPPORTED
from grampus.domain.schedules.schedule import check_schedule, next_tick
from grampus.tasks.airflow import asset_facts
from grampus.tasks.airflow.expansion import (
    branches_by_element,
    expansion_of,
    is_mapped,
    mapped_group_id,
)
from grampus.tasks.airflow.library import is_airflow_2
from grampus.tasks.airflow.names import (
    DAG,
    AirflowNotFoundException,
    BaseHook,
    BaseOperator,
    conf,
    core_timetable,
)
from grampus.tasks.airflow.shapes import digest, graph_digest, rule_of, task_digests

#: The line of each task by DAG id and task id, which is "" for the DAG itself.
Lines = Mapping[tuple[str, str], int | None]
_PERIODIC = (
    "CronTriggerTimetable", "CronDataIntervalTimetable", "DeltaTriggerTimetable",
    "DeltaDataIntervalTimetable",
)  # fmt: skip
_BUILT_IN = ("airflow.timetables.", "airflow.sdk.")
_WEIGHT_RULES = ("downstream", "upstream", "absolute")
_DESCRIPTION_LIMIT = 1000


@cache
def arguments_of(kind: Any) -> list[str]:
    return [x for x in inspect.signature(kind.__init__).parameters if x not in ("self", "kwargs")]


def describe(dag: Any, lines: Lines, now: int) -> DagFacts:
    deciding = deciding_tasks(dag)
    weights = {x.task_id: x.priority_weight - 1 for x in dag.tasks if x.priority_weight != 1}
    uses = [x for x in arguments_of(DAG) if x not in SUPPORTED and getattr(dag, x, None)]
    reports = any(x.on_failure_callback or (x.email and x.email_on_failure) for x in dag.tasks)
    owners = {name.strip() for task in dag.tasks for name in str(task.owner).split(",")}
    facts = DagFacts(
        dag.dag_id,
        tuple(_task(task, lines, task.task_id in deciding, weights) for task in dag.tasks),
        lines.get((dag.dag_id, "")),
        graph_digest(dag),
        catchup=bool(dag.catchup),
        max_active_runs=dag.max_active_runs,
        max_active_tasks=dag.max_active_tasks,
        timeout=_ms(dag.dagrun_timeout),
        description=_summary(dag.description or dag.doc_md),
        tags=tuple(sorted(dag.tags or ())),
        owners=tuple(sorted(owners - {"airflow"})),
        has_callbacks=bool(reports or dag.on_success_callback or dag.on_failure_callback),
        uses=tuple(uses),
        max_failed_runs=max(dag.max_consecutive_failed_dag_runs, 0),
    )
    return _with_task_dates(_with_assets(facts, dag, now), dag, now)


def _with_task_dates(facts: DagFacts, dag: Any, now: int) -> DagFacts:
    """`default_args` often gives all tasks other dates than their DAG."""
    tasks, end = [], _latest(dag)
    for each, task in zip(facts.tasks, dag.tasks, strict=True):
        if "a task's own start_date" in each.uses:
            date = interval_at(facts.timetable or Timetable(), now)[0]
            each = replace(each, has_begun=to_ms(task.start_date) <= date)
        if facts.timetable and task.end_date == end:  # Only a schedule stops at that date.
            each = replace(each, uses=tuple(x for x in each.uses if x != "a task's own end_date"))
        tasks.append(each)
    if end:
        text = "runs that you start after the end_date have tasks, while Airflow may give them none"
        facts = replace(facts, findings=(*facts.findings, Finding(text, facts.line, "", MINOR)))
    return replace(facts, tasks=tuple(tasks))


def _with_assets(facts: DagFacts, dag: Any, now: int) -> DagFacts:
    facts = replace(facts, tasks=tuple(map(asset_facts.with_assets, facts.tasks, dag.tasks)))
    timetable = dag.timetable
    if asset_facts.is_on_assets(timetable):
        facts = asset_facts.with_condition(facts, dag, now)
        if (timetable := getattr(timetable, "timetable", None)) is None:
            return facts
    if asset_facts.is_partitioned(timetable):
        return replace(facts, uses=(*facts.uses, "a schedule with asset partitions"))
    if not dag.catchup and _has_only_past_events(timetable, now):
        text = "all dates of the EventsTimetable have passed, so no run starts by itself"
        return replace(facts, findings=(Finding(text, facts.line, "", MINOR),))
    dates = {name: getattr(dag, name) for name in ("start_date", "catchup", "tasks")}
    dates["end_date"] = _latest(dag)
    return _with_schedule(facts, SimpleNamespace(timetable=timetable, **dates), now)


def _has_only_past_events(timetable: Any, now: int) -> bool:
    kind = type(timetable)
    if kind.__name__ != "EventsTimetable" or not kind.__module__.startswith(_BUILT_IN):
        return False
    last = max(map(to_ms, timetable.event_dates), default=now)
    return not timetable.restrict_to_events and last < now


def with_variables(facts: DagFacts, dag: Any, variables: tuple[str, ...]) -> DagFacts:
    """Adds the digests with which attempts notice that these variables have changed the DAG."""
    shapes = task_digests(dag)
    tasks = tuple(replace(task, shape=shapes[task.id]) for task in facts.tasks)
    return replace(facts, tasks=tasks, variables=variables)


def options_digest(facts: DagFacts) -> str:
    """Leaves out whatever may depend on the current time."""
    timetable = facts.timetable and replace(facts.timetable, phase=0)
    assets = sorted(map(key_of, assets_in(facts.assets)))
    limits = facts.catchup, facts.max_active_runs, facts.max_active_tasks, facts.timeout
    tasks = [
        (x.id, x.empty, x.retries, x.retry_delay, x.timeout, x.pool, x.pool_slots, x.queue,
         x.max_parallel, x.max_per_dag)
        for x in facts.tasks
    ]  # fmt: skip
    return digest([timetable, assets, limits, sorted(tasks)])


def deciding_tasks(dag: Any) -> set[str]:
    """Returns the last tasks, whose states decide how the run ends. Teardowns usually don't."""

    def counts(task: Any) -> bool:
        return not task.is_teardown or bool(task.on_failure_fail_dagrun)

    last = {x.task_id for x in dag.tasks if counts(x) and not any(map(counts, x.downstream_list))}
    return last or {task.task_id for task in dag.leaves}


def _with_schedule(facts: DagFacts, dag: Any, now: int) -> DagFacts:
    def refused(what: str) -> DagFacts:
        text = f"{what} isn't supported: use a cron line with five fields, or a timedelta"
        text += f", or {REPLACE_SCHEDULE}"
        return replace(facts, findings=(Finding(text, facts.line),))

    kind = type(dag.timetable).__name__
    if kind in ("NullTimetable", "OnceTimetable"):
        return replace(facts, once=kind == "OnceTimetable")
    if kind not in _PERIODIC or not type(dag.timetable).__module__.startswith(_BUILT_IN):
        return refused(f"the timetable {kind}")
    core = core_timetable(dag)
    delta, interval = getattr(core, "_delta", None), getattr(core, "_interval", None)
    if not all(isinstance(each, timedelta | None) for each in (delta, interval)):
        return refused("a schedule with a relativedelta")
    start = None
    if earliest := _earliest(dag):
        restriction = TimeRestriction(earliest, None, catchup=True)
        first = core.next_dagrun_info(last_automated_data_interval=None, restriction=restriction)
        start = to_ms(first.run_after) // 1000 * 1000
    if every := _ms(delta):
        # Without catchup, Airflow doesn't count from a start date in the past.
        phase = start % every if start and (dag.catchup or start > now) else 0
        timetable = Timetable(every=every, phase=phase, interval=_ms(interval))
    else:
        cron = " ".join(core._expression.replace("?", "*").split())
        timetable = Timetable(cron, tz=_zone_name(core._timezone), interval=_ms(interval))
    for problem in check_schedule(schedule_of(timetable)):
        return refused(f"the schedule {problem.found} ({problem.message})")
    end = to_ms(dag.end_date) if dag.end_date else None
    if end is not None and interval is None:
        end = next_tick(schedule_of(timetable), end)  # `end_date` limits the interval's start.
    # A start in the past is left out, because one such as `days_ago(2)` changes every day.
    start = start if start and start > now else None
    return replace(facts, timetable=timetable, start=start, end=end)


def _earliest(dag: Any) -> Any:
    return min((x.start_date for x in (dag, *dag.tasks) if x.start_date), default=None)


def _latest(dag: Any) -> Any:
    ends = [task.end_date for task in dag.tasks]
    return dag.end_date or (max(ends, default=None) if all(ends) else None)


def _zone_name(zone: Any) -> str:
    offset = getattr(zone, "offset", None)
    if offset is None or offset % 3600:
        return str(getattr(zone, "name", zone))
    return f"Etc/GMT{-offset // 3600:+}" if offset else "UTC"


def _task(task: Any, lines: Lines, decides: bool, weights: Mapping[str, int]) -> TaskFacts:
    has_work = task.on_execute_callback or task.on_success_callback or task.depends_on_past
    setups = [] if task.is_teardown else task.get_upstreams_only_setups()
    other = _argument(task, "external_dag_id") or _argument(task, "trigger_dag_id")
    is_needed = isinstance(other, str) and "{" not in other and "Marker" not in task.task_type
    backoff = task.retry_exponential_backoff
    return TaskFacts(
        task.task_id,
        lines.get((task.dag_id, task.task_id)),
        task.operator_name,
        tuple(sorted(task.upstream_task_ids)),
        rule_of(task),
        empty=bool(_is_empty(task) and not has_work),
        role="teardown" if task.is_teardown else "setup" if task.is_setup else "",
        setups=tuple(sorted({each.task_id for each in setups})),
        waits_for=tuple(sorted(_torn_down(task))),
        decides=decides,
        expand=expansion_of(task),
        retries=task.retries or 0,
        retry_delay=_ms(task.retry_delay) or 0,
        backoff=2.0 if backoff is True else float(backoff or 0),
        max_retry_delay=_ms(task.max_retry_delay),
        timeout=_ms(task.execution_timeout),
        polls=bool(task.depends_on_past or _argument(task, "mode") == "reschedule"),
        pool=task.pool,
        pool_slots=task.pool_slots,
        queue=task.queue or "default",
        priority=_priority(task, weights),
        max_parallel=task.max_active_tis_per_dagrun,
        max_per_dag=task.max_active_tis_per_dag,
        mapped_group=mapped_group_id(task),
        task_group=group_path(task.task_group),
        group_ids=_unusual_group_ids(task),
        description=_summary(task.doc_md or task.doc),
        other_dag=other if is_needed else "",
        waits_for_dag=_waits_for_dag(task),
        pokes=_pokes(task),
        uses=tuple(_uses(task)),
        may_mail=not _argument(task, "sla") or bool(task.email and _can_mail()),
    )


def _unusual_group_ids(task: Any) -> tuple[str, ...] | None:
    ids: tuple[str, ...] = ()
    group = task.task_group
    while group is not None and group.group_id:
        ids, group = (group.group_id, *ids), group.parent_group
    return None if ids == prefixes_of(task.task_id) else ids


def group_path(group: Any) -> str:
    """Joins the names of a group and those around it, even if they don't prefix its id."""
    names: list[str] = []
    while group is not None and group._group_id:
        names.insert(0, re.sub(r"[^\w-]", "_", group._group_id))
        group = group.parent_group
    return ".".join(names)


def _pokes(task: Any) -> bool:
    kind = task.operator_class if is_mapped(task) else type(task)
    is_sensor = any(each.__name__ == "BaseSensorOperator" for each in kind.__mro__)
    return is_sensor and _argument(task, "mode") != "reschedule"


def _waits_for_dag(task: Any) -> bool:
    kind = task.operator_class if is_mapped(task) else type(task)
    classes = {each.__name__ for each in kind.__mro__}
    if _argument(task, "deferrable") or _argument(task, "mode") == "reschedule":
        return False
    if "TriggerDagRunOperator" in classes:
        return bool(_argument(task, "wait_for_completion"))
    return "ExternalTaskSensor" in classes


def _starts_after_one_element(task: Any) -> bool:
    if not rule_of(task).startswith("one_") or not (group := mapped_group_id(task)):
        return False
    return any(mapped_group_id(each) == group for each in task.upstream_list)


def _is_empty(task: Any) -> bool:
    return not is_mapped(task) and bool(task.inherits_from_empty_operator)


def _torn_down(task: Any) -> set[str]:
    """Returns the tasks between a teardown and its setups that it doesn't follow directly."""
    if not task.is_teardown:
        return set()
    setups = [each for each in task.upstream_list if each.is_setup]
    after = {id for each in setups for id in each.get_flat_relative_ids(upstream=False)}
    return after.intersection(task.get_flat_relative_ids(upstream=True)) - {*task.upstream_task_ids}


def _priority(task: Any, weights: Mapping[str, int]) -> int:
    """Adds up only what exceeds the default weight, so that plain DAGs don't outrank other work."""
    ids = [task.task_id]
    rule = _weight_rule(task)
    if weights and rule in ("downstream", "upstream"):
        ids += task.get_flat_relative_ids(upstream=rule == "upstream")
    return sum(weights.get(id, 0) for id in ids)


def _weight_rule(task: Any) -> Any:
    """Airflow 2 turns the name of a rule into an object of its class."""
    kind = type(task.weight_rule).__name__
    names = (x for x in _WEIGHT_RULES if kind == f"_{x.title()}PriorityWeightStrategy")
    return next(names, task.weight_rule)


def _argument(task: Any, name: str) -> Any:
    if is_mapped(task):
        return task.partial_kwargs.get(name)
    return getattr(task, name, task._BaseOperator__init_kwargs.get(name))


def _uses(task: Any) -> Iterator[str]:
    dag, kind = task.dag, task.operator_class if is_mapped(task) else type(task)
    for name in arguments_of(BaseOperator):
        if name not in SUPPORTED and _argument(task, name):
            yield name
    classes = {each.__name__ for each in kind.__mro__}
    start = task.start_date and (dag.start_date or _earliest(dag))
    features = {
        "deferrable": _argument(task, "deferrable") or kind.__name__.endswith("Async"),
        "mail in Airflow 2" if is_airflow_2() else "mail": _sends_mail(task) and not _can_mail(),
        "a mapped task group inside another": len(list(task.iter_mapped_task_groups())) > 1,
        f"a mapped branch in Airflow {2 if is_airflow_2() else 3}": branches_by_element(task),
        "a mapped one_ rule": is_airflow_2() and _starts_after_one_element(task),
        "an operator that asks a person": "HITLOperator" in classes,
        "the clearing by ExternalTaskMarker": "ExternalTaskMarker" in classes,
        "a custom weight_rule": _weight_rule(task) not in _WEIGHT_RULES,
        "a task's own start_date": start and to_ms(task.start_date) > to_ms(start) + 60_000,
        "a task's own end_date": task.end_date and task.end_date != dag.end_date,
        "SubDagOperator": "SubDagOperator" in classes,
        "@asset": "_AssetMainOperator" in classes,
        "start_from_trigger": _argument(task, "start_from_trigger"),
    }
    yield from (name for name, is_used in features.items() if is_used)


def _sends_mail(task: Any) -> bool:
    has_sla = is_airflow_2() and _argument(task, "sla")
    return bool(task.email and (task.email_on_failure or task.email_on_retry or has_sla))


@cache
def _can_mail() -> bool:
    if not conf.get("email", "email_backend").endswith(".send_email_smtp"):
        return True
    if is_airflow_2():  # It takes only the login from the connection.
        return bool(conf.get("smtp", "smtp_host") != "localhost")
    try:
        BaseHook.get_connection("smtp_default")
    except AirflowNotFoundException:
        return False
    return True


def _ms(duration: timedelta | None) -> int | None:
    return None if duration is None else round(duration.total_seconds() * 1000)


def _summary(text: object) -> str:
    return inspect.cleandoc(str(text or ""))[:_DESCRIPTION_LIMIT]
