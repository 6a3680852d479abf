"""Ends tasks of ruled runs, and decides how the tasks downstream of them continue.

In a ruled run, a task depends on the outcomes of its upstream tasks (`domain.flow.rules`).
`task_run.waits` is the number of upstream tasks that have not ended. When it becomes 0, the rules
decide once whether the task is skipped or continues. If the leader has to decide something first,
such as a condition, the task gets a row in `work` and stays WAITING until `decide_tasks`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Sequence
from functools import cached_property

from grampus.domain.flow.rules import FINAL, TaskEnd, waits_for_leader
from grampus.domain.run import RunState, TaskState
from grampus.ledger.runs.apply.airflow import AirflowJudge, Ruling
from grampus.ledger.runs.apply.datasets.no_data import record_no_data, withdraw_after_no_data
from grampus.ledger.runs.apply.datasets.skips import leave_bases
from grampus.ledger.runs.apply.datasets.task_commits import withdraw_writes
from grampus.ledger.runs.apply.mapped_groups import MappedGroups
from grampus.ledger.runs.apply.maps import CANCELLED, STOPPED, begin_map, halt_map, running_maps
from grampus.ledger.runs.apply.rows.run_rows import (
    RunRow,
    announce_ready_tasks,
    begin_task,
    finish_tasks,
    make_ready,
    unstarted_tasks,
)
from grampus.ledger.runs.apply.rows.work_rows import open_work as open_work
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.ordering import graph_of_run
from grampus.ledger.runs.graph import Graph

#: Values of `task_run.mark`.
BY_RULE, BY_HAND, BY_EDIT, BY_CANCEL = "rule", "hand", "edit", "cancel"
#: Above this number of tasks, one statement reads all of them.
_MANY_TASKS = 50
#: (index, previous state, new state)
End = tuple[int, TaskState, TaskState]


class Flow:
    """The changes of one ruled run within one command. `settle` returns the row of the run; the
    caller then calls `finish_run_if_done`.

    Thousands of tasks can end in one command, and each can have thousands of downstream tasks. So
    each row is read and written once, and not once for each of its upstream tasks."""

    def __init__(self, tx: RunTransaction, at: int, row: RunRow, graph: Graph) -> None:
        self._tx = tx
        self._at = at
        self._row = row
        self._graph = graph_of_run(tx.db, graph, row.id)
        #: Tasks that have ended, and whose downstream tasks are not updated yet.
        self._ended: deque[tuple[int, TaskState]] = deque()
        #: `waits` of the WAITING tasks that have an ended upstream task; None for tasks in other
        #: states.
        self._waits: dict[int, int | None] = {}
        #: The tasks whose `waits` are not written yet.
        self._changed: dict[int, None] = {}
        #: Outcomes of upstream tasks that were read already.
        self._ends: dict[int, TaskEnd] = {}
        self._airflow = AirflowJudge(tx.db, row, graph) if graph.is_airflow else None
        #: Tasks in mapped groups that may begin, because an upstream task in their group has.
        self._next_in_group: deque[int] = deque()

    @cached_property
    def groups(self) -> MappedGroups:
        """The elements of an Airflow DAG's mapped task groups."""
        assert self._airflow is not None
        return MappedGroups(self._tx, self._at, self._row, self._graph, self._airflow)

    def end(
        self, ended: Sequence[End], reason: str, *, mark: str = "", ended_at: int | None = None
    ) -> None:
        """Sets tasks to final states. `mark` is the origin of that decision."""
        if not ended:
            return
        tx, run = self._tx, self._row.id
        self._row = finish_tasks(
            tx, self._at, self._row, self._graph, ended, reason, ended_at=ended_at
        )
        if marked := [index for index, _, _ in ended if mark or index in self._graph.maps]:
            tx.db.executemany(
                "UPDATE task_run SET mark = ? WHERE run = ? AND idx = ?",
                [(mark, run, index) for index in marked],
            )
        if asked := [index for index, _, _ in ended if index in self._graph.decided]:
            tx.db.executemany(
                "DELETE FROM work WHERE run = ? AND idx = ?", [(run, index) for index in asked]
            )
        if self._graph.has_datasets or self._graph.starts:
            passed = [i for i, _, after in ended if not self._graph.rules.breaks(i, after)]
            for index in passed:
                if index in self._graph.maps and not self._graph.is_dynamic:
                    withdraw_writes(tx, self._at, run, self._graph, index)
            leave_bases(tx, run, self._graph, passed)
            # Without a mark, a task is skipped because its run stops.
            well = TaskState.SUCCEEDED, *([TaskState.SKIPPED] if mark else [])
            record_no_data(tx, run, self._graph, [(i, x) for i, _, x in ended if x in well])
        for index, _, after in ended:
            self._waits[index] = None
            self._ends.pop(index, None)
            self._ended.append((index, after))

    def begin(self, indexes: Iterable[int]) -> None:
        """Begins a round: applies the states that users have set before it, then decides about the
        tasks without unfinished upstream tasks."""
        for index, state in self._tx.db.query(
            "SELECT idx, state FROM task_run WHERE run = ? AND mark IN (?, ?) ORDER BY idx",
            (self._row.id, BY_HAND, BY_CANCEL),
        ):
            self._ended.append((index, TaskState(state)))
        if self._ended:
            self.settle()
            left = unstarted_tasks(self._tx, self._row.id)
            indexes = [index for index in indexes if index in left]
        for index in indexes:
            self._judge(index)

    def settle(self) -> RunRow:
        """Updates the tasks downstream of ended tasks, until no further task ends."""
        while self._ended or self._settle_groups():
            index, state = self._ended.popleft()
            breaks = self._graph.rules.breaks(index, state)
            for down in self._graph.downstream[index]:
                self._pass_on(index, down, breaks)
            if self._airflow is not None:
                self._end_setup(index)
            fails = breaks and self._graph.rules.decides(index)
            if fails and not self._row.failed and self._row.state != RunState.CANCELLING:
                self._fail(index, state)
        if self._changed:
            self._tx.db.executemany(
                "UPDATE task_run SET waits = ? WHERE run = ? AND idx = ?",
                [(self._waits[index] or 0, self._row.id, index) for index in self._changed],
            )
            self._changed.clear()
        return self._row

    def _settle_groups(self) -> bool:
        """Lets the mapped task groups go on. Returns True if a task has ended."""
        if not self._graph.group_upstream:
            return False
        while self._next_in_group:
            self._judge(self._next_in_group.popleft())
        for index, state, reason in self.groups.settle():
            mark = BY_RULE if state == TaskState.SKIPPED else ""
            self.end([(index, TaskState.RUNNING, state)], reason, mark=mark)
        return bool(self._ended)

    def _pass_on(self, index: int, down: int, breaks: bool) -> None:
        """Records for the task `down` that its upstream task `index` has ended."""
        if down not in self._waits:
            waits, state = self._tx.db.one(
                "SELECT waits, state FROM task_run WHERE run = ? AND idx = ?", (self._row.id, down)
            )
            self._waits[down] = waits if state == TaskState.WAITING else None
        waits = self._waits[down]
        if waits is None:
            if index in self._graph.group_upstream.get(down, ()):
                self.groups.wake(down)
            return
        waits = self._waits[down] = waits - 1
        self._changed[down] = None
        rules = self._graph.rules
        if breaks and index in rules.needs[down]:
            verdict = rules.upstream_failed(index)
            self.end([(down, TaskState.WAITING, verdict.state)], verdict.reason)
        elif waits == 0 or down in self._graph.group_upstream:
            self._judge(down)

    def _judge(self, index: int) -> None:
        """Decides about a WAITING task whose upstream tasks have all ended."""
        if self._airflow is not None:
            if index in self._graph.group_upstream:
                is_due = self.groups.may_begin(index)
            else:
                is_due = self._is_set_up(index)
            if is_due:
                self._follow(index, self._airflow.judge(index))
            return
        ends = self._read_ends(self._graph.upstream[index])
        verdict = self._graph.rules.judge(index, ends.__getitem__)
        if verdict.state == TaskState.READY:
            self.go_on(index, verdict.reason)
        else:
            mark = BY_RULE if verdict.state == TaskState.SKIPPED else ""
            if mark and self._graph.has_datasets:
                withdraw_after_no_data(self._tx, self._at, self._row.id, self._graph, index)
            self.end([(index, TaskState.WAITING, verdict.state)], verdict.reason, mark=mark)

    def _is_set_up(self, index: int) -> bool:
        """In a rerun, `waits` misses a setup task if the tasks in between keep their results."""
        step = self._graph.tasks[index].airflow
        if step is None or not step.setups:
            return True
        sql = "SELECT state FROM task_run WHERE run = ? AND idx = ?"
        indexes = index, *(self._graph.index[name] for name in step.setups)
        own, *setups = (self._tx.db.value(sql, (self._row.id, each)) for each in indexes)
        return bool(own == TaskState.WAITING) and FINAL.issuperset(setups)

    def _end_setup(self, index: int) -> None:
        """Decides about the tasks that `_is_set_up` has held back."""
        setup = self._graph.tasks[index]
        if setup.airflow is None or setup.airflow.role != "setup":
            return
        sql = "SELECT idx, waits FROM task_run WHERE run = ? AND state = 'WAITING' ORDER BY idx"
        for other, waits in list(self._tx.db.query(sql, (self._row.id,))):
            step = self._graph.tasks[other].airflow
            if step and setup.name in step.setups and self._waits.get(other, waits) == 0:
                self._judge(other)

    def _follow(self, index: int, ruling: Ruling) -> None:
        """Carries out the decision about a task of an Airflow DAG."""
        before, (state, reason, total) = TaskState.WAITING, ruling
        if state == TaskState.READY:
            self.make_ready(index, reason)
            return
        if state == TaskState.RUNNING:
            begin_task(self._tx, self._at, self._row, self._graph, index)
            if index in self._graph.group_upstream:
                self._waits[index] = self._changed[index] = None
                self.groups.begin(index, total)
                self._next_in_group.extend(self._graph.group_downstream(index))
                return
            over = begin_map(self._tx, self._at, self._row, self._graph, index, total)
            if over is None:
                return
            before, state, reason = TaskState.RUNNING, over.state, over.reason
        self.end(
            [(index, before, state)], reason, mark=BY_RULE if state == TaskState.SKIPPED else ""
        )

    def _read_ends(self, upstream: Collection[int]) -> dict[int, TaskEnd]:
        columns = "SELECT idx, state, started IS NOT NULL FROM task_run WHERE run = ?"
        left, run = [up for up in upstream if up not in self._ends], self._row.id
        if len(left) > _MANY_TASKS:
            between = f"{columns} AND idx BETWEEN ? AND ? ORDER BY idx"
            rows = self._tx.db.query(between, (run, min(left), max(left)))
        else:
            rows = [self._tx.db.one(f"{columns} AND idx = ?", (run, up)) for up in left]
        for up, state, began in rows:
            self._ends[up] = TaskEnd(TaskState(state), bool(began))
        return self._ends

    def go_on(self, index: int, because: str) -> None:
        """Makes the task READY, or requests a decision of the leader about it."""
        tx, at, row = self._tx, self._at, self._row
        if index not in self._graph.decided:
            self.make_ready(index, because)
            return
        task = self._graph.tasks[index]
        is_decided = task.when is None and task.map is None
        kind = "wait" if is_decided and waits_for_leader(task) else "decide"
        open_work(tx, at, row.id, task.name, index, kind, because)

    def make_ready(self, index: int, because: str) -> None:
        """Makes a WAITING task READY."""
        attempt = self._tx.db.value(
            "SELECT attempt FROM task_run WHERE run = ? AND idx = ?", (self._row.id, index)
        )
        make_ready(
            self._tx, self._at, self._row, self._graph, index, TaskState.WAITING,
            attempt=attempt + 1, due=self._at, because=because,
        )  # fmt: skip

    def _fail(self, index: int, state: TaskState) -> None:
        """Records that the run fails. With `on_failure: stop`, skips the tasks that have not
        started, except those that react to failures."""
        self._tx.db.execute("UPDATE run SET failed = 1 WHERE id = ?", (self._row.id,))
        self._row = self._row._replace(failed=True)
        if self._graph.workflow.on_failure != "stop":
            return
        # Tasks that depend on the failed task become UPSTREAM_FAILED, and not SKIPPED.
        self.settle()
        name, verb = self._graph.tasks[index].name, "was cancelled"
        if state != TaskState.CANCELLED:
            verb = "failed"
        self._end_idle(
            self._graph.rules.handlers, TaskState.SKIPPED, f"{name} {verb}: the run stops"
        )

    def _end_idle(self, spared: Collection[int], state: TaskState, reason: str) -> None:
        """Ends all tasks without a live attempt, except those in `spared`. Tasks with `map` start
        no more elements."""
        tx, run, graph = self._tx, self._row.id, self._graph
        idle = unstarted_tasks(tx, run).items()
        self.end([(i, before, state) for i, before in idle if i not in spared], reason)
        why = CANCELLED if state == TaskState.CANCELLED else STOPPED
        for index in running_maps(tx, run, graph, spared):
            over = halt_map(tx, self._at, self._row, graph, index, why)
            if over is not None:
                self.end([(index, TaskState.RUNNING, over.state)], over.reason)

    def cancel(self, reason: str, *, was_paused: bool) -> None:
        """Ends the tasks of a CANCELLING run that have not started, except cleanup tasks."""
        spared = () if self._row.hard else self._graph.rules.cleaners
        self._end_idle(spared, TaskState.CANCELLED, reason)
        if spared and was_paused:
            announce_ready_tasks(self._tx, self._at, self._row, self._graph)


def may_start(row: RunRow, graph: Graph, index: int) -> bool:
    """Returns True if the task may have another attempt in the current state of the run."""
    if row.state == RunState.CANCELLING:
        return row.ruled and not row.hard and index in graph.rules.cleaners
    if row.failed and graph.workflow.on_failure == "stop":
        return row.ruled and index in graph.rules.handlers
    return True
