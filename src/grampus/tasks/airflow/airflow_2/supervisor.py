"""Keeps the throwaway database in step with the cluster: loads what is read, takes back what is
written, and names whatever it can't do."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from airflow.models import Connection, TaskInstance, Variable
from airflow.models.crypto import get_fernet

from grampus.domain.airflow.facts import Settings
from grampus.domain.airflow.requests import ItemKind
from grampus.tasks.airflow.airflow_2 import asset_rows, database, history, other_dags, rows
from grampus.tasks.airflow.airflow_2.changes import BOOKKEEPING, XCOMS_STAY, Change, Owner, plan_of
from grampus.tasks.airflow.airflow_2.children import serve_children
from grampus.tasks.airflow.airflow_2.database import Statement
from grampus.tasks.airflow.airflow_2.needs import Filter, Need, needs_of, newest_rows_wanted
from grampus.tasks.airflow.airflow_2.secrets import install_backend
from grampus.tasks.airflow.engine.assets import Assets
from grampus.tasks.airflow.engine.attempt import Attempt
from grampus.tasks.airflow.other_runs import Runs
from grampus.tasks.failure import TaskFailure, one_line
from grampus.tasks.reports.run_warnings import warn

_ITEMS = {"variable": "key", "connection": "conn_id"}
#: Airflow reads these in passing, and they are as empty as they would be there.
_RIGHTLY_EMPTY = BOOKKEEPING - {"log", "task_fail", "dataset_event"} | {
    "dag_run_note", "task_instance_note", "dagrun_dataset_event", "dag_owner_attributes",
    "dag_schedule_dataset_reference", "task_outlet_dataset_reference",
}  # fmt: skip
_KNOWN = history.TABLES | other_dags.TABLES | _ITEMS.keys() | _RIGHTLY_EMPTY
#: Airflow itself never reads these in a task, so a query of them is a report that would be wrong.
_RECORDS = {"log", "task_fail", "job"}


class Unanswered(BaseException):
    """Airflow would catch an Exception of a secrets backend, and go on with a default value."""


class Supervisor:
    def __init__(self, attempt: Attempt, settings: Settings) -> None:
        self.attempt = attempt
        self.settings = settings
        self.cluster = attempt.cluster
        self.runs = Runs(attempt, settings)
        self._assets = Assets(attempt, settings)
        own = self.runs.own
        self.owner = Owner(own.dag, own.dates.run_id, attempt.step.task, attempt.map_index)
        #: Why the task has to fail, even if its code has caught the exception.
        self.refusal = ""
        self.missing_variables: list[str] = []
        self._folder = Path(attempt.spec.scratch, "airflow")
        self._dags = other_dags.OtherDags(self.cluster, settings.prefix, self._folder)
        self.history = history.History(self.runs, self.cluster, self.owner, self._dags.ids)
        self._warned: set[str] = set()

    def install(self) -> None:
        os.makedirs(self.attempt.spec.scratch, 0o700, exist_ok=True)
        self._folder.mkdir(0o700)
        database.open_database(self._folder / "airflow.db", self)
        install_backend(self._read_item, self.cluster.mask)
        serve_children(self._folder, self._read_item)
        if self._assets.is_enabled:
            TaskInstance._register_dataset_changes = lambda ti, **given: self._publish(ti, given)

    def _publish(self, ti: Any, given: dict[str, Any]) -> None:
        events = asset_rows.published_by(ti.task, given.get("events"))
        self._assets.publish(events, self.runs.own.dates)

    def enter_run(self, dag: Any) -> None:
        self.history.dag = self._dags.own = dag
        with database.loading() as connection:
            self.history.load_own_run(connection)

    def _read_item(self, kind: ItemKind, name: str) -> Any:
        try:
            found = self._fetch(kind, name)
        except TaskFailure as error:
            self.refusal = self.refusal or f"reading the {kind} {name} failed: {error}"
            raise Unanswered(self.refusal) from None
        if found is None and kind == "variable":
            self.missing_variables.append(name)
        return found

    def _fetch(self, kind: str, name: str) -> Any:
        return self.cluster.variable(name) if kind == "variable" else self.cluster.connection(name)

    @contextmanager
    def _remembering_failure(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            cause = str(error) if isinstance(error, TaskFailure) else one_line(error)
            self.refusal = self.refusal or cause
            raise

    def _warn_once(self, text: str) -> None:
        if text not in self._warned:
            self._warned.add(text)
            warn(text)

    def before(self, connection: Any, statement: Statement) -> None:
        needs = needs_of(statement.element, statement.params, statement.tables)
        if statement.sql.startswith("DELETE FROM xcom"):
            if not self._is_own_instance(needs[0]):
                self._warn_once(XCOMS_STAY)
            return
        of_assets = statement.tables & asset_rows.TABLES if self._assets.is_enabled else set()
        wanted = newest_rows_wanted(statement.element)
        with self._remembering_failure():
            if "dagrun_dataset_event" not in statement.tables:
                for name in sorted(statement.tables - _KNOWN - of_assets):
                    self._report_empty(name, statement)
            # Subqueries come first, because the statement itself may be tried while it is loaded.
            for need in needs[1:]:
                self._load(connection, self._within(need, needs[0]), None)
            is_enough = wanted and partial(_has_rows, connection, statement, wanted)
            self._load(connection, needs[0], is_enough or None)
            if of_assets:
                asset_rows.load(connection, statement, self._assets)

    def _report_empty(self, table: str, statement: Statement) -> None:
        text = f"it used Airflow's table {table}, which is always empty in Grampus"
        if table in _RECORDS and not statement.sql.lstrip().upper().startswith("DELETE"):
            cure = "Query `dag_run` and `task_instance`, or remove a task that only cleans up"
            raise TaskFailure(f"{text}. {cure}")
        self._warn_once(text)

    def _within(self, subquery: Need, outer: Need) -> Need:
        """For `include_prior_dates`, Airflow looks a run up by its id alone. It means a run of the
        task's DAG or of the one that it asks about, so the others needn't be searched."""
        values, dags = subquery.filter.values, outer.filter.values.get("dag_id")
        if "xcom" not in outer.tables or dags is None or values.keys() != {"run_id"}:
            return subquery
        is_own = values["run_id"] == {self.owner.run_id}
        dags = frozenset([self.owner.dag_id]) if is_own else dags
        return Need(subquery.tables, subquery.filter & Filter({"dag_id": dags}))

    def _is_own_instance(self, need: Need) -> bool:
        runs, tasks = (set(need.filter.values.get(name, ())) for name in ("run_id", "task_id"))
        return runs == {self.owner.run_id} and tasks == {self.owner.task_id}

    def _load(self, connection: Any, need: Need, is_enough: Any) -> None:
        values = need.filter.values
        if not need.tables.isdisjoint(history.TABLES):
            self.history.load(connection, need, is_enough)
        if not need.tables.isdisjoint(other_dags.TABLES):
            self._dags.load(connection, need.tables, values.get("dag_id"))
        for kind in need.tables & _ITEMS.keys():
            self._load_items(connection, kind, values.get(_ITEMS[kind]))

    def _load_items(self, connection: Any, kind: str, names: Iterable[str] | None) -> None:
        if names is None:
            raise TaskFailure(
                f"Grampus can't list Airflow's table {kind}: filter the query by {_ITEMS[kind]}"
            )
        for name in names:
            if database.has_uncommitted(connection, kind, name):
                continue
            table, key = database.table(kind), {_ITEMS[kind]: name}
            if (found := self._fetch(kind, name)) is None:
                connection.execute(table.delete().filter_by(**key))
                continue
            # Their classes encrypt the values, with a key that only this process has.
            if kind == "variable":
                model = Variable(key=name, val=found)
            else:
                model = Connection(**found | {"conn_id": name})
            columns = type(model).__mapper__.column_attrs
            row = {x.columns[0].name: getattr(model, x.key) for x in columns if x.key != "id"}
            # The row keeps its id, because the task may hold an object for it.
            if not connection.execute(table.update().filter_by(**key).values(row)).rowcount:
                rows.put(connection, kind, [row])

    def rolled_back(self) -> None:
        self.history.forget()
        self._dags.forget()

    def committed(self, connection: Any, changes: list[Change]) -> None:
        plan = plan_of(changes, self.owner)
        with self._remembering_failure():
            if plan.refusal:
                raise TaskFailure(plan.refusal)
            self.history.skips.update(plan.skips)
            for text in plan.warnings:
                self._warn_once(text)
            for key in plan.variables:
                self._store_variable(connection, key)
            for dag, run_id in plan.new_runs:
                self._start(connection, dag, run_id, resets=False)
            for dag, run_id in plan.cleared_runs:
                self._start(connection, dag, run_id, resets=True)

    def _store_variable(self, connection: Any, key: str) -> None:
        table = database.table("variable")
        row = connection.execute(table.select().where(table.c.key == key)).first()
        if row is None:
            self.cluster.delete_variable(key)
            return
        value = get_fernet().decrypt(row.val.encode()).decode() if row.is_encrypted else row.val
        self.cluster.set_variable(key, value or "")
        connection.execute(table.delete().where(table.c.key == key))

    def _start(self, connection: Any, dag: str, run_id: str, resets: bool) -> None:
        key = {"dag_id": dag, "run_id": run_id}
        row = connection.execute(database.table("dag_run").select().filter_by(**key)).one()
        tasks = connection.execute(database.table("task_instance").select().filter_by(**key))
        # The file has only the instances that the task has asked for.
        states = self._states_of(dag, run_id) if resets else {}
        states |= {(each.task_id, each.map_index): each.state for each in tasks}
        if row.state not in ("queued", "running") or any(states.values()):
            raise TaskFailure(
                f"Grampus can only start or clear a whole run, unlike {run_id} of {dag}: to run"
                " some of its tasks again, use `grampus run retry`"
            )
        request = SimpleNamespace(
            **key, logical_date=row.execution_date, conf=row.conf, reset_dag_run=resets
        )
        if not self.runs.trigger(request):
            raise TaskFailure(f"{dag} already has the run {run_id}, or a run for its logical date")
        self.history.adopt(dag, run_id, row.id)
        self.history.forget()

    def _states_of(self, dag: str, run_id: str) -> dict[tuple[str, int], str | None]:
        run = self.runs.with_id(dag, run_id)
        statuses = self.cluster.states(run.id) if run else []
        return {(x.task_id, x.index): x.state for x in statuses if x.task_id and x.state != "none"}


def _has_rows(connection: Any, statement: Statement, count: int, dag: str, since: datetime) -> bool:
    """Leaves out the older runs that other statements have loaded, because they have gaps."""
    raw, runs = connection.connection.dbapi_connection, database.table("dag_run")
    raw.execute("SAVEPOINT trial")
    try:
        connection.execute(runs.delete().where(runs.c.dag_id == dag, runs.c.execution_date < since))
        return len(raw.execute(statement.sql, statement.values).fetchall()) >= count
    finally:
        raw.execute("ROLLBACK TO trial")
        raw.execute("RELEASE trial")
