"""Queries about workflows, runs, schedules and workers. Callers limit the size of every result."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Any

import msgspec

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.definition.labels import NO_LABELS, Labels
from grampus.domain.flow.elements import FIRST_ELEMENT
from grampus.domain.run import TaskState, Value
from grampus.ledger.labels.rows import only_labeled
from grampus.ledger.runs.failing import read_failing
from grampus.ledger.runs.gate import Gate
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.blobs import (
    read_blob_owners,
    read_named_blobs,
    read_referenced_blobs,
)
from grampus.ledger.runs.queries.overview.grid import read_grid
from grampus.ledger.runs.queries.overview.outcomes import OutcomeCache
from grampus.ledger.runs.queries.overview.overview import read_overview
from grampus.ledger.runs.queries.run_list import (
    EVERY_RUN,
    NO_ENDPOINT,
    NO_PARENT,
    RunFilter,
    SelectedRun,
    find_runs,
    only_visible,
)
from grampus.ledger.runs.queries.run_status import read_run_status
from grampus.ledger.runs.queries.run_views import RUN_ROWS, RunViews
from grampus.ledger.runs.queries.schedules import (
    has_event_starts_before,
    has_ticks_before,
    read_event_starts,
    read_schedule,
    read_schedules,
    read_schedules_of,
    read_ticks,
)
from grampus.ledger.runs.queries.story import read_story
from grampus.ledger.runs.queries.tasks import (
    implicit_output,
    read_attempts_downward,
    read_task_columns,
    read_tasks,
)
from grampus.ledger.runs.queries.workers.attempt_names import AttemptName, read_attempt_names
from grampus.ledger.runs.queries.workers.live_attempts import find_live_attempt, read_live_attempts
from grampus.ledger.runs.queries.workers.worker_sessions import (
    Owner,
    read_session_owner,
    read_workers,
)
from grampus.ledger.runs.queries.workflows import read_versions, read_workflow, read_workflows
from grampus.ledger.runs.replacements import IS_REPLACED
from grampus.ledger.runs.run_status import RunStatus
from grampus.ledger.runs.story import StoryPage
from grampus.ledger.runs.views import (
    AttemptView,
    EventView,
    GridView,
    LiveAttemptView,
    OutputView,
    OverviewView,
    RunView,
    ScheduleView,
    TaskColumnsView,
    TaskView,
    TickView,
    VersionView,
    WorkerAttemptsView,
    WorkerView,
    WorkflowView,
)
from grampus.storage.sqlite import Database

#: The SQL condition for the runs of general lists. Services and the workflows of Grampus itself
#: don't end by themselves, and a run can have thousands of sub-runs, so they have their own lists.
_LISTED = f"{NO_ENDPOINT} AND {NO_PARENT}"


class RunQueries:
    """Queries over one read-only connection. An instance must not be used by two threads at
    once."""

    def __init__(
        self, db: Database, graphs: GraphCache, outcomes: OutcomeCache | None = None
    ) -> None:
        """`outcomes` can be shared with other instances over the same ledger."""
        self._db = db
        self._graphs = graphs
        self._run_views = RunViews(db, graphs, OutcomeCache() if outcomes is None else outcomes)
        #: The apply version at the time of the last check.
        self._version = 0

    @property
    def database(self) -> Database:
        """The connection, for queries of other modules."""
        return self._db

    @property
    def graphs(self) -> GraphCache:
        """The decoded workflow versions, for queries of other modules."""
        return self._graphs

    def has_version(self, version: int) -> bool:
        """Returns True if the ledger has the schema of an apply version. The version can increase
        at any time, but never decreases."""
        if self._version < version:
            self._version = self._db.value("SELECT value FROM meta WHERE key = 'apply_version'")
        return self._version >= version

    def workflow(
        self, name: str, version: int | None = None, visible: Visible = ALL_NAMES
    ) -> WorkflowView | None:
        """Returns the given version of a workflow, or the newest one. Returns None for a deleted
        workflow, unless `version` is given, and for a version that is private to others."""
        return read_workflow(self._db, self._graphs, name, version, visible)

    def workflows(
        self, limit: int, after: str = "", visible: Visible = ALL_NAMES, labels: Labels = NO_LABELS
    ) -> list[WorkflowView]:
        """Returns the newest versions of workflows by name, beginning after the name `after`.
        Excludes services."""
        return read_workflows(self._db, self._graphs, limit, after, visible, labels)

    def versions(
        self, name: str, limit: int, before: int | None = None, visible: Visible = ALL_NAMES
    ) -> list[VersionView]:
        """Returns the versions of a workflow below `before`, the newest first. Includes versions of
        a deleted workflow."""
        return read_versions(self._db, name, limit, before, visible)

    def run(self, run: str) -> RunView | None:
        """Returns the run, or None."""
        row = self._db.one(RUN_ROWS + "WHERE id = ?", (run,))
        return None if row is None else self._run_views.read(row, {})

    def resolve_run(self, text: str, visible: Visible = ALL_NAMES) -> list[str]:
        """Returns the ids of runs that match `text`, at most two. `text` is a full id, the
        beginning of an id, or `last` for the newest run."""
        if text == "last":
            rows = self._db.query(
                f"SELECT id FROM run WHERE {_LISTED}{only_visible(visible)}"
                " ORDER BY seq DESC LIMIT 1"
            )
        else:
            rows = self._db.query(
                f"SELECT id FROM run WHERE id >= ? AND id < ? AND {visible.sql('+workflow')}"
                f" AND {visible.run_sql()} ORDER BY id LIMIT 2",
                (text, text + "\x7f"),
            )
        return [row[0] for row in rows]

    def runs(
        self, limit: int, before: int | None = None, wanted: RunFilter = EVERY_RUN
    ) -> list[RunView]:
        """Returns runs with a `seq` below `before`, the newest first. Excludes runs of services,
        and runs that tasks of other runs have started, unless `wanted` names their workflow or
        their parent."""
        gates: dict[str, Gate] = {}
        rows = self._find_runs(RUN_ROWS, limit, before, wanted)
        return [self._run_views.read(row, gates) for row in rows]

    def select_runs(self, limit: int, before: int | None, wanted: RunFilter) -> list[SelectedRun]:
        """Like `runs`, but reads much less of each."""
        select = (
            f"SELECT id, seq, workflow, tasks, 0, 0, {'params' if wanted.params else 0} FROM run"
        )
        return [SelectedRun(*row[:4]) for row in self._find_runs(select, limit, before, wanted)]

    def _find_runs(
        self, select: str, limit: int, before: int | None, wanted: RunFilter
    ) -> list[tuple[Any, ...]]:
        if wanted.workflow is not None:
            only = ""
        elif wanted.has_unlisted:
            only = "1"
        else:
            only = _LISTED if wanted.parent is None else NO_ENDPOINT
        if wanted.workflow is None:
            only += only_visible(wanted.visible)
        elif not wanted.visible.has(wanted.workflow):
            return []
        elif not wanted.visible.is_all:
            only = wanted.visible.run_sql()
        if wanted.labels:
            only = (only or "1") + only_labeled(wanted.labels, "workflow")
        if wanted.is_current:
            only = f"{only or 1} AND NOT {IS_REPLACED}"
        return find_runs(self._db, select, wanted, limit, before, only)

    def overview(self, visible: Visible = ALL_NAMES) -> OverviewView:
        """Returns the current state of all workflows."""
        gates: dict[str, Gate] = {}
        one_run = f"{RUN_ROWS} WHERE id = ?"
        with self._db.transaction():
            return read_overview(
                self._db,
                self._graphs,
                lambda run: self._run_views.read(self._db.one(one_run, (run,)), gates),
                visible,
            )

    def failing_workflows(self) -> set[str]:
        return set(read_failing(self._db))

    def grid(self, workflow: str, limit: int, visible: Visible = ALL_NAMES) -> GridView | None:
        """Returns the states of the tasks of the newest runs, at most `limit`. Returns None if the
        workflow is not published and has no runs."""
        with self._db.transaction():
            only = f"NOT {IS_REPLACED} AND {visible.run_sql()}"
            return read_grid(self._db, self._graphs, workflow, limit, only)

    def tasks(self, run: str) -> list[TaskView]:
        """Returns all tasks of the run with their attempts, in the order of declaration."""
        graph = self._graph_of(run)
        return [] if graph is None else read_tasks(self._db, graph, run)

    def task(self, run: str, task: str) -> TaskView | None:
        """Returns one task of the run with its attempts, or None."""
        graph = self._graph_of(run)
        index = None if graph is None else graph.find(task)
        if graph is None or index is None:
            return None
        return next(iter(read_tasks(self._db, graph, run, index)), None)

    def attempts_downward(
        self, run: str, task: int, attempt: int, limit: int
    ) -> list[tuple[int, AttemptView]]:
        """Returns the attempts of all tasks, elements and members from this one downward, each with
        the index of its task, and without its outcome."""
        graph = self._graph_of(run)
        if graph is None:
            return []
        return read_attempts_downward(self._db, graph, run, (task, attempt), limit)

    def task_columns(self, run: str) -> TaskColumnsView | None:
        """Returns the tasks of the run without their attempts, or None if there is no such run. For
        a run with thousands of tasks, this is much faster than `tasks`."""
        return read_task_columns(self._db, run)

    def _graph_of(self, run: str) -> Graph | None:
        found = self._db.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
        return None if found is None else self._graphs.get(self._db, *found)

    def output(self, run: str, task: str) -> OutputView | None:
        """Returns the output of a task, or None when there is no such run or task."""
        found = self._db.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
        graph = None if found is None else self._graphs.get(self._db, *found)
        if graph is None or (index := graph.find(task)) is None:
            return None
        table = "task_run" if index < FIRST_ELEMENT else "element"
        state = self._db.value(f"SELECT state FROM {table} WHERE run = ? AND idx = ?", (run, index))
        if state is None:
            return None
        value = self.value(run, index)
        if value is None and state == TaskState.SUCCEEDED:
            value = implicit_output(graph, index)
        return OutputView(task=task, state=TaskState(state), value=value)

    def graph(self, workflow: str, version: int) -> Graph | None:
        """Returns the graph of a workflow version, or None."""
        return self._graphs.get(self._db, workflow, version)

    def run_inputs(self, run: str) -> tuple[str, int, bytes, int] | None:
        """Returns workflow, version, params as JSON, and tick of a run, or None."""
        row = self._db.one("SELECT workflow, version, params, tick FROM run WHERE id = ?", (run,))
        return None if row is None else (row[0], row[1], bytes(row[2]), row[3])

    def task_state(self, run: str, index: int) -> str:
        state = self._db.value("SELECT state FROM task_run WHERE run = ? AND idx = ?", (run, index))
        return str(state)

    def value(self, run: str, index: int) -> Value | None:
        """Returns the stored output of a task. If it is None, see `implicit_output`."""
        row = self._db.one(
            "SELECT encoding, data, blob, size FROM output WHERE run = ? AND task = ?",
            (run, index),
        )
        return None if row is None else Value(*row)

    def events(self, run: str, after: int, limit: int) -> list[EventView]:
        """Returns events of the run with revisions above `after`, in order."""
        rows = self._db.query(
            "SELECT revision, at, kind, data FROM event WHERE run = ? AND revision > ?"
            " ORDER BY revision LIMIT ?",
            (run, after, limit),
        )
        return [EventView(revision=r[0], at=r[1], kind=r[2], data=bytes(r[3])) for r in rows]

    def story(
        self, run: str, task: str | None, after: tuple[int, int] | None, limit: int
    ) -> StoryPage | None:
        """Returns a page of the story, or None when there is no such run or task."""
        graph = self._graph_of(run)
        if graph is None or (task is not None and graph.find(task) is None):
            return None
        return read_story(self._db, graph, run, task, after, limit)

    def run_status(self, run: str, task: str | None) -> RunStatus | None:
        """Returns the status that explanations are derived from, or None when there is no such run
        or task."""
        with self._db.transaction():
            view, graph = self.run(run), self._graph_of(run)
            if view is None or graph is None or (task is not None and graph.find(task) is None):
                return None
            return read_run_status(self._db, self._graphs, view, task)

    def apply_version(self) -> int:
        return int(self._db.value("SELECT value FROM meta WHERE key = 'apply_version'"))

    def owner(self, session: int) -> Owner | None:
        """Returns the worker that the session belongs to, or None."""
        return read_session_owner(self._db, session)

    def attempt_names(self, session: int, numbers: Iterable[int]) -> dict[int, AttemptName]:
        """Returns run, task and number of attempts of a session, without those that are unknown."""
        return read_attempt_names(self._db, self._graphs, session, numbers)

    def existing_runs(self, runs: Iterable[str]) -> set[str]:
        """Returns those of `runs` that are in the ledger."""
        return set(self.workflows_of(runs))

    def workflows_of(self, runs: Iterable[str], visible: Visible = ALL_NAMES) -> dict[str, str]:
        """Returns the workflow of each of `runs` that is in the ledger, and visible."""
        sql = (
            "SELECT id, workflow FROM run WHERE id IN (SELECT value FROM json_each(?))"
            f" AND {visible.sql('+workflow')} AND {visible.run_sql()}"
        )
        return dict(self._db.query(sql, (msgspec.json.encode(list(runs)).decode(),)))

    def hidden_runs(self, runs: Collection[str], visible: Visible) -> set[str]:
        """Returns those of `runs` that are in the ledger, but aren't visible."""
        if visible.is_all:
            return set()
        return self.existing_runs(runs).difference(self.workflows_of(runs, visible))

    def counts(self) -> tuple[dict[str, int], dict[str, int]]:
        """Returns the number of runs by state, and the number of tasks of unfinished runs by
        state."""
        runs = self._db.query("SELECT state, count(*) FROM run GROUP BY state ORDER BY state")
        tasks = self._db.query(
            "SELECT t.state, count(*) FROM run r JOIN task_run t ON t.run = r.id"
            " WHERE r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')"
            " GROUP BY t.state ORDER BY t.state"
        )
        return dict(runs), dict(tasks)

    def schedule(self, workflow: str) -> ScheduleView | None:
        """Returns the schedule with this full name, or None."""
        return read_schedule(self._db, self._graphs, workflow)

    def schedules(
        self, limit: int, after: str = "", visible: Visible = ALL_NAMES
    ) -> list[ScheduleView]:
        """Returns schedules by their full names, beginning after the name `after`."""
        return read_schedules(self._db, self._graphs, limit, after, visible)

    def schedules_of(self, workflow: str) -> list[ScheduleView]:
        """Returns all schedules of a workflow."""
        return read_schedules_of(self._db, self._graphs, workflow)

    def ticks(self, workflow: str, limit: int, before: int | None = None) -> list[TickView]:
        """Returns recorded ticks that were planned before `before`, the newest first."""
        return read_ticks(self._db, workflow, limit, before)

    def event_starts(self, workflow: str, limit: int, before: int | None = None) -> list[TickView]:
        """Returns the outcomes of events for a schedule that follows a topic, the newest first."""
        return read_event_starts(self._db, workflow, limit, before)

    def has_ticks_before(self, before: int) -> bool:
        """Returns True if outcomes of ticks or events were recorded before the time `before`."""
        if has_event_starts_before(self._db, before):
            return True
        return has_ticks_before(self._db, before)

    def referenced_blobs(self, hashes: list[str]) -> list[str]:
        """Returns those of `hashes` that are still needed: by an output, by a workflow version that
        can run or has runs, by a note or by a model."""
        return read_referenced_blobs(self._db, hashes)

    def named_blobs(self, after: str, limit: int) -> list[str]:
        """Returns all blobs that are still needed, in order, beginning after the hash `after`."""
        return read_named_blobs(self._db, after, limit)

    def blob_owners(self, hashes: list[str]) -> list[str]:
        return read_blob_owners(self._db, hashes)

    def newest_time(self) -> int | None:
        """Returns the approximate wall time of the newest change in ms, or None for an empty
        ledger."""
        times = [
            self._db.value("SELECT at FROM event WHERE run = '' ORDER BY revision DESC LIMIT 1"),
            self._db.value(
                "SELECT max(created, coalesce(started, 0), coalesce(ended, 0)) FROM run"
                " ORDER BY seq DESC LIMIT 1"
            ),
        ]
        return max((time for time in times if time is not None), default=None)

    def first_run_since(self, since: int, now: int) -> int | None:
        """Returns the `seq` of the first run that was created between `since` and `now`, or
        None."""
        found: int | None = self._db.value(
            "SELECT seq FROM run WHERE created BETWEEN ? AND ? ORDER BY seq LIMIT 1", (since, now)
        )
        return found

    def sizes_of_old_runs(self, before: int, below: int | None, limit: int, most: int) -> list[int]:
        """Returns the number of rows (events and task runs) of each old run, in the order in which
        `Retain` deletes the runs. It counts at most `most` rows of each kind."""
        rows = self._db.query(
            "SELECT (SELECT count(*) FROM (SELECT 1 FROM event e WHERE e.run = r.id LIMIT ?1))"
            " + (SELECT count(*) FROM (SELECT 1 FROM task_run t WHERE t.run = r.id LIMIT ?1))"
            " FROM run r WHERE r.ended < ?2 AND r.seq < coalesce(?3, 1 << 62)"
            " ORDER BY r.ended, r.id LIMIT ?4",
            (most, before, below, limit),
        )
        return [size for (size,) in rows]

    def workers(self) -> list[WorkerView]:
        """Returns the newest session of each worker name."""
        return read_workers(self._db)

    def live_attempts(self, visible: Visible = ALL_NAMES) -> list[WorkerAttemptsView]:
        """Returns the attempts that have not ended, by worker."""
        with self._db.transaction():
            return read_live_attempts(self._db, self._graphs, visible)

    def live_attempt(self, run: str, fencing_token: int) -> LiveAttemptView | None:
        """Returns the attempt of this run with this fencing token, or None if it has ended."""
        with self._db.transaction():
            return find_live_attempt(self._db, self._graphs, run, fencing_token)
