"""Loads the runs, task instances and XComs that a statement can see into the throwaway database."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from itertools import islice
from typing import Any

from grampus.domain.airflow.facts import name_of
from grampus.domain.airflow.requests import TaskStatus
from grampus.tasks.airflow.airflow_2 import database, rows
from grampus.tasks.airflow.airflow_2.changes import Owner
from grampus.tasks.airflow.airflow_2.needs import OF_TASKS, Filter, Need
from grampus.tasks.airflow.engine.cluster import Cluster
from grampus.tasks.airflow.other_runs import DagRun, Runs
from grampus.tasks.failure import TaskFailure

TABLES = OF_TASKS | {"dag_run"}
#: What one statement may load: runs, the tasks of so many runs, and the XComs of so many tasks.
LIMITS = {"runs": 20_000, "runs with their tasks": 2_000, "tasks with their XComs": 5_000}
#: Rows are loaded again when they are older than this, so a sensor sees new ones at each poke.
_FRESH_S = 0.5
#: A query for the latest rows gets this many runs at a time, until it has enough.
_STEP = 8
_ACTIVE = frozenset({"queued", "running"})
_ENDED = ("success", "failed", "skipped", "up_for_retry")
#: Tells whether a query for the latest rows finds enough in the runs of a DAG since a date.
IsEnough = Callable[[str, datetime], bool]


class TooMuch(TaskFailure):
    def __init__(self, what: str) -> None:
        super().__init__(
            f"a query of Airflow's database needs more than {LIMITS[what]:,} {what}, which Grampus"
            " doesn't load: filter it by dag_id, and by run_id or execution_date"
        )


class History:
    def __init__(
        self, runs: Runs, cluster: Cluster, owner: Owner, all_dags: Callable[[], list[str]]
    ) -> None:
        self._runs, self._cluster, self._owner, self._all_dags = runs, cluster, owner, all_dags
        #: The imported DAG of the attempt, once there is one.
        self.dag: Any = None
        #: The tasks that the attempt has skipped, which the cluster learns only when it ends.
        self.skips: set[str] = set()
        #: The `id` of each row of `dag_run`, by DAG id and run id.
        self._ids: dict[tuple[str, str], int] = {}
        self._loaded_at: dict[object, float] = {}
        #: How far back each query for the latest rows has loaded the runs of its DAG.
        self._reached: dict[object, tuple[str, datetime]] = {}
        self._statuses: dict[object, list[TaskStatus]] = {}
        self._with_xcoms: set[object] = set()
        self._spent: Counter[str] = Counter()
        #: The runs whose rows say that they haven't ended.
        self._active: set[tuple[str, str]] = set()
        self._taken_ids: set[int] = set()

    def load_own_run(self, connection: Any) -> None:
        rows.put(connection, "dag_run", [rows.run_row(own := self._runs.own, self._id_of(own))])

    def adopt(self, dag: str, run_id: str, id: int) -> None:
        """Keeps the id of a row that the task has inserted, because its object has that id."""
        self._ids[dag, run_id] = id
        self._taken_ids.add(id)
        self._active.add((dag, run_id))

    def forget(self) -> None:
        """Makes the next statement load everything again."""
        self._loaded_at.clear()
        self._with_xcoms.clear()

    def load(self, connection: Any, need: Need, is_enough: IsEnough | None) -> None:
        """With `is_enough`, the statement wants only the latest rows. Raises TooMuch."""
        wanted = need.filter
        if "trigger_id" in wanted.values:
            return  # Only the attempt's own row can have a trigger.
        if wanted.either and not wanted.names_runs:
            for each in wanted.either:
                self.load(connection, Need(need.tables, wanted & each), None)
            return
        if wanted.names_runs or "id" in wanted.values:
            is_enough = None  # These runs come in no order.
        key = frozenset(need.tables), frozenset(wanted.values.items()), wanted.since, wanted.until
        if self._is_fresh((key, wanted.is_open)):
            return
        if is_enough and self._is_fresh((key, "latest")) and is_enough(*self._reached[key]):
            return
        self._spent.clear()
        dags = self._dags_of(wanted)
        # A search for a duplicate doesn't make the task depend on the run that it finds.
        is_named = wanted.names_runs and not wanted.either
        for dag in dags:
            found = self._find(dag, wanted)
            while step := list(islice(found, _STEP)):
                for run in step:
                    self._spend("runs")
                    self._load_run(connection, run, need, is_named)
                reached = dag, step[-1].dates.run_after
                if is_enough and len(dags) == 1 and is_enough(*reached):
                    self._reached[key] = reached
                    self._loaded_at[key, "latest"] = time.monotonic()
                    return
        self._loaded_at[key, wanted.is_open] = time.monotonic()

    def _spend(self, what: str) -> None:
        self._spent[what] += 1
        if self._spent[what] > LIMITS[what]:
            raise TooMuch(what)

    def _is_fresh(self, key: object) -> bool:
        return time.monotonic() - self._loaded_at.get(key, -_FRESH_S) < _FRESH_S

    def _dags_of(self, wanted: Filter) -> list[str]:
        if "dag_id" in wanted.values:
            return sorted(map(str, wanted.values["dag_id"]))
        if "id" in wanted.values:
            return sorted({dag for dag, _ in self._ids})
        return self._all_dags()

    def _find(self, dag: str, wanted: Filter) -> Iterator[DagRun]:
        values, runs = wanted.values, self._runs
        ids = values.get("run_id")
        if ids is None and "id" in values:
            ids = frozenset(
                run_id for (of, run_id), id in self._ids.items() if of == dag and id in values["id"]
            )
        dates = values.get("execution_date", {wanted.since} if _is_one_date(wanted) else None)
        if ids is not None:
            yield from filter(None, (runs.with_id(dag, str(id)) for id in ids))
        elif dates is not None:
            for date in dates:
                if found := self._on_date(dag, date):
                    yield found
                elif not wanted.either:
                    runs.note_missing(dag, [date], (), values.get("task_id", ()))
        elif "state" in values and _ACTIVE.issuperset(values["state"]):
            stale = {run_id for of, run_id in self._active if of == dag}
            for run in runs.active(dag):
                stale.discard(run.dates.run_id)
                yield run
            yield from filter(None, (runs.with_id(dag, id) for id in stale))
        else:
            if wanted.until != Filter().until and not wanted.is_open:
                yield from filter(None, [self._on_date(dag, wanted.until)])
            for run in runs.before(dag, wanted.until):
                # Runs come in the order of their ticks, which may be later than their dates.
                if run.dates.run_after < wanted.since:
                    break
                yield run

    def _on_date(self, dag: str, date: datetime) -> DagRun | None:
        own = self._runs.own
        is_own = (dag, date) == (own.dag, own.dates.logical_date)
        return own if is_own else self._runs.on_date(dag, date)

    def _id_of(self, run: DagRun) -> int:
        key = run.dag, run.dates.run_id
        if key not in self._ids:
            id = run.number
            while id in self._taken_ids:
                id += 1
            self._ids[key] = id
            self._taken_ids.add(id)
        return self._ids[key]

    def _load_run(self, connection: Any, run: DagRun, need: Need, is_named: bool) -> None:
        own = self._runs.own
        if run.dag == own.dag and run.dates.run_id == own.dates.run_id:
            run = own
        elif run.dag == own.dag and run.dates.logical_date == own.dates.logical_date:
            return  # Airflow has only one run for each date.
        else:
            replaces = not database.has_uncommitted(connection, "dag_run")
            rows.put(connection, "dag_run", [rows.run_row(run, self._id_of(run))], replaces)
            if run.state in _ACTIVE:
                self._active.add((run.dag, run.dates.run_id))
            else:
                self._active.discard((run.dag, run.dates.run_id))
        tasks = need.filter.values.get("task_id")
        if not need.tables.isdisjoint(OF_TASKS):
            self._spend("runs with their tasks")
            statuses = self._load_tasks(connection, run, tasks, need.filter.values.get("map_index"))
            if "xcom" in need.tables:
                self._load_xcoms(connection, run, statuses)
        if is_named:
            for task in tasks or [""]:
                self._runs.note_input(run, task and name_of(task), is_xcom="xcom" in need.tables)

    def _load_tasks(
        self,
        connection: Any,
        run: DagRun,
        tasks: frozenset[str] | None,
        indexes: frozenset[int] | None,
    ) -> list[TaskStatus]:
        """Returns the instances that were asked for, except the attempt's own."""
        is_own, owner = run is self._runs.own, self._owner
        if is_own and tasks == frozenset([owner.task_id]):
            if owner.map_index < 0 or indexes == frozenset([owner.map_index]):
                return []
        key = run.id, tasks, indexes
        if tasks is not None and not tasks:
            return []
        if not self._is_fresh(key):
            only = next(iter(indexes)) if indexes and len(indexes) == 1 else -1
            names = tuple(map(name_of, tasks or ()))
            found = self._cluster.states(run.id, names, only if only >= 0 else None)
            self._statuses[key] = [
                each
                for each in found
                if each.task_id
                and not (is_own and (each.task_id, each.index) == owner[2:])
                and (indexes is None or each.index in indexes)
            ]
            self._put_tasks(connection, run, self._statuses[key])
            self._loaded_at[key] = time.monotonic()
        return self._statuses[key]

    def _put_tasks(self, connection: Any, run: DagRun, statuses: list[TaskStatus]) -> None:
        operators = self.dag.task_dict if self.dag and run.dag == self.dag.dag_id else {}
        made = [rows.instance_row(run, each, operators.get(each.task_id)) for each in statuses]
        for row in made if run is self._runs.own else ():
            if row["task_id"] in self.skips and row["state"] is None:
                row["state"] = "skipped"
        replaces = not database.has_uncommitted(connection, "task_instance")
        # A mapped task has one row until it is expanded.
        for task in {each.task_id for each in statuses if each.index >= 0}:
            connection.exec_driver_sql(
                "DELETE FROM task_instance"
                " WHERE dag_id = ? AND run_id = ? AND task_id = ? AND map_index < 0",
                (run.dag, run.dates.run_id, task),
            )
        rows.put(connection, "task_instance", made, replaces)
        rows.put(connection, "task_map", rows.length_rows(run, statuses))

    def _load_xcoms(self, connection: Any, run: DagRun, statuses: Iterable[TaskStatus]) -> None:
        missing = defaultdict(list)
        for each in statuses:
            if each.state in _ENDED and _version_of(run, each) not in self._with_xcoms:
                missing[each.name].append(each)
        for name, wanted in missing.items():
            self._spend("tasks with their XComs")
            only = wanted[0].index if len(wanted) == 1 and wanted[0].index >= 0 else None
            found, id = self._cluster.xcoms(name, run.id, only), self._id_of(run)
            made = [
                row for x in wanted for row in rows.xcom_rows(run, id, x, found.get(x.index, {}))
            ]
            rows.put(connection, "xcom", made)
            self._with_xcoms.update(_version_of(run, each) for each in wanted)


def _version_of(run: DagRun, status: TaskStatus) -> object:
    return run.id, status.name, status.index, status.ended


def _is_one_date(wanted: Filter) -> bool:
    return wanted.since == wanted.until
