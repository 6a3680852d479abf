"""What a worker finds in a folder of DAG files. Ids are Airflow's, and times are in ms."""

from __future__ import annotations

import hashlib
from typing import Any, Literal

from msgspec import Struct

from grampus.domain.airflow.tasks import plain_name
from grampus.domain.workflow import Airflow, Asset, AssetCondition, Length

#: For the fork server, which gets no settings: the modules to import.
IMPORTS_VARIABLE = "_GRAMPUS_AIRFLOW_IMPORTS"
_NAME_LIMIT = 64


class Settings(Struct, frozen=True, omit_defaults=True):
    """The content of `Airflow.settings`. Paths are relative to the bundle."""

    #: The version for which the files were written.
    airflow: Literal[2, 3]
    dags: str = "."
    paths: tuple[str, ...] = ()
    prefix: str = ""
    #: Whether an untested version of Airflow's library may run.
    untested: bool = False
    #: The digest of the DAG's graph when it was deployed.
    graph: str = ""
    retries: int = 0
    #: "" if the project has none.
    plugins: str = "plugins"
    #: The ids of the task's groups, unless they are the prefixes of its id.
    group_ids: tuple[str, ...] | None = None
    #: Whether its tasks publish the events of assets. Only earlier releases deployed DAGs without.
    assets: bool = False
    #: By DAG id, the cron line that replaces its schedule, or None for manual runs only.
    schedules: dict[str, str | None] = {}
    #: If its file reads variables: `TaskFacts.shape`.
    shape: str = ""
    #: One task of a run checks that variables and the home haven't changed these `DagFacts`.
    options: str = ""
    dag_count: int = 0
    #: Whether a deferred or rescheduled try continues in later attempts. The ledger reads this too.
    frees_slots: bool = False
    #: The pools in which deferred tasks keep their places.
    include_deferred: tuple[str, ...] = ()


class Finding(Struct, frozen=True):
    """A difference from Airflow, or a reason to refuse a DAG."""

    text: str
    line: int | None = None
    task: str = ""
    #: Its name in `tables.DIFFERENCES`, or `tables.MINOR`; "" for a refusal.
    difference: str = ""


class Timetable(Struct, frozen=True, omit_defaults=True):
    cron: str | None = None
    every: int | None = None
    #: The ticks of `every` are multiples of it, plus this.
    phase: int = 0
    tz: str = "UTC"
    #: The length of a run's data interval; None if it starts at the previous tick.
    interval: int | None = 0
    #: Only in the params of a run: its data interval, if a change of the schedule has shortened it.
    shortened: tuple[int, int] | None = None
    #: Only in the params of a run that asset events have started: the span of their intervals.
    of_events: tuple[int, int] | None = None


class TaskFacts(Struct, frozen=True, omit_defaults=True):
    id: str
    line: int | None = None
    operator: str = ""
    upstream: tuple[str, ...] = ()
    #: See `workflow.Airflow` for these.
    rule: str = "all_success"
    empty: bool = False
    role: Literal["", "setup", "teardown"] = ""
    setups: tuple[str, ...] = ()
    waits_for: tuple[str, ...] = ()
    decides: bool = False
    expand: Length | None = None
    retries: int = 0
    retry_delay: int = 300_000
    backoff: float = 0
    max_retry_delay: int | None = None
    timeout: int | None = None
    #: Whether it may give up its slot and check again later.
    polls: bool = False
    pool: str = "default_pool"
    pool_slots: int = 1
    queue: str = "default"
    priority: int = 0
    #: Its limits in one run, and in all runs of the DAG.
    max_parallel: int | None = None
    max_per_dag: int | None = None
    mapped_group: str = ""
    #: See `workflow.Task`.
    task_group: str = ""
    #: See `Settings`.
    group_ids: tuple[str, ...] | None = None
    description: str = ""
    #: The DAG that it starts or waits for.
    other_dag: str = ""
    #: Its process only waits for another DAG, which may need its slot.
    waits_for_dag: bool = False
    #: It is a sensor that sleeps between its checks.
    pokes: bool = False
    #: The arguments that it sets and other features that it uses, by their names in `tables`.
    uses: tuple[str, ...] = ()
    inlets: tuple[Asset, ...] = ()
    outlets: tuple[Asset, ...] = ()
    #: The digest of the graph up to this task.
    shape: str = ""
    #: False if it has an `sla`, but no address or no mail server for reporting a miss.
    may_mail: bool = True
    #: It has its own `start_date`, which the logical dates of new runs have passed.
    has_begun: bool = False


class ParamFacts(Struct, frozen=True, omit_defaults=True):
    name: str
    default: Any = None
    #: It has no default, or one that its schema refuses.
    required: bool = False
    description: str = ""
    schema: dict[str, Any] = {}


class DagFacts(Struct, frozen=True, omit_defaults=True):
    id: str
    tasks: tuple[TaskFacts, ...]
    line: int | None = None
    graph: str = ""
    timetable: Timetable | None = None
    #: The first tick, if it is still to come, and the last one.
    start: int | None = None
    end: int | None = None
    catchup: bool = False
    once: bool = False
    max_active_runs: int = 16
    max_active_tasks: int = 16
    timeout: int | None = None
    description: str = ""
    tags: tuple[str, ...] = ()
    owners: tuple[str, ...] = ()
    has_callbacks: bool = False
    uses: tuple[str, ...] = ()
    findings: tuple[Finding, ...] = ()
    params: tuple[ParamFacts, ...] = ()
    assets: AssetCondition | None = None
    #: Its schedule comes from `Settings.schedules`.
    is_rescheduled: bool = False
    #: The variables that its file reads on import, and a digest of its schedule and limits.
    variables: tuple[str, ...] = ()
    options: str = ""
    #: How many DAGs its file creates.
    dag_count: int = 0
    #: The file whose top-level code created it, which its own file may only have imported.
    origin: str = ""
    max_failed_runs: int = 0


class FileFacts(Struct, frozen=True, omit_defaults=True):
    path: str
    dags: tuple[DagFacts, ...] = ()
    #: Why the file can't be imported.
    error: Finding | None = None
    #: Variables that it asked for and that aren't set.
    missing: tuple[str, ...] = ()
    #: The version of Airflow that has read it.
    library: str = ""
    #: Folders such as /opt/airflow that its code names and the worker lacks, by file and line.
    missing_homes: dict[str, str] = {}
    #: The DAGs that it only imports from other DAG files.
    imported: tuple[str, ...] = ()
    #: Whether its top level has a loop, a condition or a call, by which it may create more DAGs.
    has_logic: bool = False


def prefixes_of(id: str) -> tuple[str, ...]:
    """Returns `a` and `a.b` for `a.b.c`, which usually are the ids of that task's groups."""
    parts = id.split(".")
    return tuple(".".join(parts[:count]) for count in range(1, len(parts)))


def group_ids_of(step: Airflow) -> tuple[str, ...]:
    """Returns the ids of a task's groups, the outermost first."""
    ids = step.settings.get("group_ids")
    return prefixes_of(step.task) if ids is None else tuple(ids)


def name_of(id: str) -> str:
    """Returns the name in Grampus of a DAG or task. A long one is cut, and ends with a digest."""
    name = plain_name(id)
    if len(name) <= _NAME_LIMIT and id.isascii():
        return name
    return f"{name[: _NAME_LIMIT - 9]}_{hashlib.sha256(id.encode()).hexdigest()[:8]}"
