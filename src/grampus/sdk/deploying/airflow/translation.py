"""Turns what a worker has read into workflows, and decides which of them can be deployed."""

from __future__ import annotations

import dataclasses
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from graphlib import TopologicalSorter
from typing import Any

import msgspec
from msgspec.structs import replace

from grampus.domain.airflow.facts import DagFacts, FileFacts, Finding, Settings, TaskFacts, name_of
from grampus.domain.airflow.minor_differences import judge_dag, judge_late_start, judge_task
from grampus.domain.airflow.tables import NOTED, starts_late, with_advice
from grampus.domain.airflow.tasks import airflow_task, plain_name
from grampus.domain.definition.labels import MAX_LABELS, is_label
from grampus.domain.scalars.duration import UNITS
from grampus.domain.validation.workflow import finish
from grampus.domain.workflow import (
    DEFAULT_GROUP,
    Airflow,
    AirflowHome,
    PoolClaim,
    Retry,
    Task,
    Workflow,
)
from grampus.sdk.checkout.file_rule import listed
from grampus.sdk.deploying.airflow.params import params_of
from grampus.sdk.deploying.airflow.schedules import dag_schedule

CALLBACKS_TASK = "airflow_callbacks"
READING_TASK = "read_dags"


@dataclass(frozen=True)
class Folder:
    """What all DAGs of a project share."""

    settings: Settings
    requires: tuple[str, ...] = ()
    python: str | None = None
    env: Mapping[str, str] = field(default_factory=dict)
    bundle: str | None = None
    #: The group of workers for each of Airflow's queues.
    groups: Mapping[str, str] = field(default_factory=dict)
    #: For each accepted difference, the ids of its DAGs, or None for all.
    accept: Mapping[str, Collection[str] | None] = field(default_factory=dict)
    #: The pools and workflows that the cluster has.
    pools: Collection[str] = ()
    workflows: Collection[str] = ()
    #: A DAG is scheduled on assets, so no task may run on a worker that would drop its events.
    has_consumers: bool = False
    home: AirflowHome | None = None

    def accepts(self, finding: Finding, dag: str) -> bool:
        """Projects that were deployed before a difference got its name keep deploying."""
        if finding.difference == "other_settings" and self.workflow_name(dag) in self.workflows:
            return True
        if finding.difference in (*NOTED, "other_schedule"):
            return True  # airflow.yaml itself asks for the other schedule.
        if finding.difference == "mapped_branches" and self.workflow_name(dag) in self.workflows:
            return True
        if finding.difference == "no_email" and self.lists("no_effect", dag):
            return True
        return self.lists(finding.difference, dag)

    def lists(self, difference: str, dag: str) -> bool:
        """Returns True if `accept` names the difference for this DAG."""
        dags = self.accept.get(difference, ())
        return dags is None or dag in dags

    def workflow_name(self, dag: str) -> str:
        return name_of(self.settings.prefix + dag)


@dataclass
class Verdict:
    file: str
    #: None if the file can't be imported.
    dag: DagFacts | None
    findings: list[Finding]
    #: None if it can't be deployed.
    workflow: Workflow | None = None


def reading_workflow(folder: Folder) -> Workflow:
    """Returns the workflow whose result has the `FileFacts` of the folder."""
    step = Airflow("", "", "", decides=True, settings=_as_json(folder.settings))
    task = _task(READING_TASK, step, (), folder, timeout=UNITS["h"], priority=1000)
    name = folder.workflow_name(READING_TASK)
    return Workflow(name, (task,), on_failure="continue", bundle=folder.bundle)


def translate(files: Sequence[FileFacts], folder: Folder) -> list[Verdict]:
    """Returns a verdict for each DAG, and for each file that can't be imported."""
    folder = dataclasses.replace(folder, has_consumers=any(x.assets for f in files for x in f.dags))
    settings = replace(folder.settings, frees_slots=True)
    folder = dataclasses.replace(folder, settings=settings)
    owners = defaultdict(list)
    for file in files:
        for dag in file.dags:
            owners[folder.workflow_name(dag.id)].append(f"{dag.id} in {file.path}")
    verdicts = []
    for file in files:
        if file.error:
            text = with_advice(file.error.text, folder.settings.airflow, file.library)
            verdicts.append(Verdict(file.path, None, [replace(file.error, text=text)]))
        for dag in file.dags:
            findings = list(_check(dag, folder))
            if len(same := owners[name := folder.workflow_name(dag.id)]) > 1:
                text = f"{' and '.join(same[:2])} would both be named {name}: rename one"
                findings.append(Finding(text, dag.line))
            verdicts.append(_verdict(file.path, dag, findings, folder))
    _check_other_dags(verdicts, folder)
    return verdicts


def _verdict(path: str, dag: DagFacts, findings: list[Finding], folder: Folder) -> Verdict:
    if not all(each.difference for each in findings):
        return Verdict(path, dag, findings)
    workflow, problems = finish(_workflow(path, dag, folder))
    findings += [Finding(str(each), dag.line) for each in problems]
    is_accepted = all(folder.accepts(each, dag.id) for each in findings)
    return Verdict(path, dag, findings, workflow if is_accepted else None)


def _check_other_dags(verdicts: list[Verdict], folder: Folder) -> None:
    """Reports tasks that need a DAG which won't be there. That can hold back further DAGs."""
    users = defaultdict(list)
    for verdict in verdicts:
        for task in verdict.dag.tasks if verdict.dag else ():
            if task.other_dag:
                users[folder.workflow_name(task.other_dag)].append((verdict, task))
    deployed = {each.workflow.name for each in verdicts if each.workflow}
    files = {folder.workflow_name(each.dag.id): each.file for each in verdicts if each.dag}
    missing = [name for name in users if name not in deployed]
    while missing:
        if (name := missing.pop()) in folder.workflows:
            continue
        for verdict, task in users.pop(name, ()):
            text = f"it needs the DAG {task.other_dag}, which isn't deployed"
            if name in files:
                if verdict.dag and folder.workflow_name(verdict.dag.id) not in deployed:
                    continue  # Both have errors of their own, which are the ones to fix.
                text = f"it needs the DAG {task.other_dag}, which is left out: see {files[name]}"
            verdict.findings.append(finding := Finding(text, task.line, task.id, "missing_dag"))
            if verdict.dag and verdict.workflow and not folder.accepts(finding, verdict.dag.id):
                missing.append(verdict.workflow.name)
                verdict.workflow = None


def _check(dag: DagFacts, folder: Folder) -> Iterator[Finding]:
    yield from dag.findings
    if not dag.tasks and all(each.difference for each in dag.findings):
        yield Finding("it has no tasks: add one, or list its file in .airflowignore", dag.line)
    airflow = folder.settings.airflow
    yield from judge_dag(dag, airflow)
    if dag.is_rescheduled:
        yield Finding("airflow.yaml replaces its schedule", dag.line, "", "other_schedule")
    if dag.variables:
        text = (
            f"its file reads variables on import ({listed(dag.variables)}). Tasks see new values,"
            " but if those change its DAGs, tasks or schedule, you have to deploy again"
        )
        yield Finding(text, dag.line, "", "reads_variables")
    ids = {CALLBACKS_TASK: "the task that runs callbacks"}
    groups = {task.id: task.mapped_group or task.id for task in dag.tasks if task.expand}
    for task in dag.tasks:
        yield from judge_task(task, dag, airflow)
        after_mapped = any(groups[id] != task.mapped_group for id in task.upstream if id in groups)
        if starts_late(task.rule, len(task.upstream), after_mapped):
            yield from judge_late_start(task, dag)
        if (other := ids.setdefault(name_of(task.id), task.id)) != task.id:
            text = f"it and {other} would both be named {name_of(task.id)}: rename one"
            yield Finding(text, task.line, task.id)
        if (claim := _claim(task)) and claim.pool not in folder.pools:
            text = f"the pool {task.pool} doesn't exist: run `grampus pool set {claim.pool} SLOTS`"
            yield Finding(text, task.line, task.id)
        for pool in folder.settings.include_deferred if claim else ():
            if pool not in folder.pools:
                text = f"`include_deferred` in airflow.yaml names {pool}, which isn't a pool"
                yield Finding(text, task.line, task.id)
        if task.queue != "default" and task.queue not in folder.groups:
            text = f"its queue needs a group of workers: add `groups: {{{task.queue}: default}}`"
            yield Finding(f"{text} to airflow.yaml", task.line, task.id)


def _workflow(path: str, dag: DagFacts, folder: Folder) -> Workflow:
    own = {id: line for id, line in folder.settings.schedules.items() if id == dag.id}
    settings = replace(folder.settings, graph=dag.graph, schedules=own)
    checking = replace(settings, options=dag.options, dag_count=dag.dag_count)
    first = _first_to_run(dag) if folder.home and folder.home.project and not dag.variables else ""
    tasks = [
        _operator(path, dag, x, checking if x.id == first else settings, folder) for x in dag.tasks
    ]
    if dag.has_callbacks or dag.variables:
        # It fails the run if variables have changed the graph, because new tasks haven't run.
        settings = checking if dag.variables else settings
        step = Airflow(
            path,
            dag.id,
            "",
            rule="all_done",
            role="callbacks",
            decides=bool(dag.variables),
            settings=_as_json(settings),
        )
        followed = {id for task in dag.tasks for id in task.upstream}
        ids = [task.id for task in dag.tasks if task.id not in followed]
        retry = Retry(max=2, delay=UNITS["s"])
        tasks.append(_task(CALLBACKS_TASK, step, ids, folder, retry=retry, timeout=UNITS["h"]))
    return Workflow(
        folder.workflow_name(dag.id),
        tuple(tasks),
        params_of(dag),
        dag_schedule(dag),
        on_failure="continue",
        max_active_runs=dag.max_active_runs,
        max_active_tasks=dag.max_active_tasks,
        timeout=dag.timeout,
        description=dag.description,
        bundle=folder.bundle,
        tags=tuple(filter(is_label, dag.tags))[:MAX_LABELS],
        owners=tuple(filter(is_label, dag.owners))[:MAX_LABELS],
        airflow_rules=folder.settings.airflow,
        max_failed_runs=dag.max_failed_runs,
    )


def _first_to_run(dag: DagFacts) -> str:
    """Returns a task with a process that no branch can skip."""
    with_process = {task.id for task in dag.tasks if not task.empty}
    order = TopologicalSorter(
        {x.id: sorted(x.upstream) for x in sorted(dag.tasks, key=lambda x: x.id)}
    )
    return next((id for id in order.static_order() if id in with_process), "")


def _operator(
    path: str, dag: DagFacts, task: TaskFacts, settings: Settings, folder: Folder
) -> Task:
    step = Airflow(
        path,
        dag.id,
        task.id,
        operator=task.operator,
        rule=task.rule,
        empty=task.empty,
        role=task.role,
        setups=tuple(map(name_of, task.setups)),
        waits_for=tuple(map(name_of, task.waits_for)),
        decides=task.decides,
        expand=task.expand,
        mapped_group=task.mapped_group,
        max_per_dag=task.max_per_dag,
        inlets=task.inlets,
        outlets=task.outlets if task.outlets or folder.has_consumers else None,
        max_per_run=task.max_parallel if task.mapped_group else None,
        settings=_as_json(
            replace(settings, retries=task.retries, group_ids=task.group_ids, shape=task.shape)
        ),
    )
    # Airflow enforces its timeouts itself. This one ends a process that doesn't react.
    timeout = None if task.timeout is None else task.timeout + UNITS["m"]
    return _task(
        name_of(task.id),
        step,
        task.upstream,
        folder,
        task.queue,
        retry=_retry(task),
        timeout=365 * UNITS["d"] if task.polls else timeout,
        poll=UNITS["m"] if task.polls else None,
        pool=_claim(task),
        slots=0 if task.waits_for_dag or task.pokes else 1,
        priority=max(-1000, min(task.priority, 1000)),
        max_parallel=task.max_parallel if task.expand and not task.mapped_group else None,
        description=task.description,
        task_group=task.task_group,
    )


def _task(
    name: str,
    step: Airflow,
    upstream: Iterable[str],
    folder: Folder,
    queue: str = "default",
    **options: Any,
) -> Task:
    return airflow_task(
        name,
        replace(step, home=folder.home),
        upstream=tuple(map(name_of, upstream)),
        requires=folder.requires,
        python=folder.python,
        env=dict(folder.env),
        group=folder.groups.get(queue, DEFAULT_GROUP),
        lease=5 * UNITS["m"],
        **options,
    )


def _claim(task: TaskFacts) -> PoolClaim | None:
    if task.pool == "default_pool" or task.empty:
        return None
    return PoolClaim(plain_name(task.pool), task.pool_slots)


def _retry(task: TaskFacts) -> Retry:
    if not task.retries:
        return Retry()
    if not task.backoff:
        return Retry(task.retries, task.retry_delay, max_delay=max(task.retry_delay, UNITS["h"]))
    # Airflow waits between once and twice the computed delay.
    longest = task.max_retry_delay or UNITS["d"]
    delay = min(2 * max(task.retry_delay, UNITS["s"]), longest)
    return Retry(task.retries, delay, float(task.backoff), longest, jitter=0.5)


def _as_json(value: msgspec.Struct) -> Any:
    return msgspec.json.decode(msgspec.json.encode(value))
