"""Reads the state of the scheduler from the ledger: all of it when leadership begins, and the ready
tasks of one run after a refusal."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from grampus.domain.definition.requirements import model_key
from grampus.domain.flow.elements import FIRST_ELEMENT, element_index, task_index
from grampus.domain.flow.parking import Parked
from grampus.domain.flow.rules import starts_attempt
from grampus.ledger.bookings.queries import read_booking
from grampus.ledger.runs.airflow_waits import current_task, pool_claims
from grampus.ledger.runs.apply.leases import has_growing_lease
from grampus.ledger.runs.apply.rows.booking_rows import read_restart
from grampus.ledger.runs.apply.rows.driver_rows import driver_depth
from grampus.ledger.runs.dataset_flow.inputs import lacks_period
from grampus.ledger.runs.dataset_flow.turns import Turns
from grampus.ledger.runs.dataset_rows import scheduler_claims
from grampus.ledger.runs.events import RunRetried, RunStarted
from grampus.ledger.runs.flow_commands import Decision
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.parking import read_parking
from grampus.ledger.runs.retries import longest_wait
from grampus.scheduler.core.inputs import (
    Blame,
    LiveAttempt,
    ReadyTask,
    RunLoaded,
    RunPlan,
    SchedulerInput,
    StateLoaded,
    WorkerSession,
)
from grampus.scheduler.home_loader import HomeLoader
from grampus.scheduler.owner_loader import OwnerLoader
from grampus.storage.sqlite import Database

_READY = """
SELECT t.run, t.idx, t.attempt + 1, t.due, t.state = 'RETRYING', r.workflow, r.version,
    r.priority, r.state = 'PAUSED'
FROM run r JOIN {table} t ON t.run = r.id
WHERE r.state IN ('RUNNING', 'PAUSED', 'CANCELLING') AND t.state IN ('READY', 'RETRYING')
"""
#: Each dataset with the live session of the worker that wrote its latest version.
_COPIES = """
SELECT d.name, s.id FROM dataset d
JOIN dataset_version v ON v.name = d.name AND v.trial = '' AND v.version = d.numbered
JOIN session s ON s.name = v.worker AND s.ended IS NULL WHERE d.trial = '' ORDER BY d.name
"""
_MANIFEST = "SELECT manifest FROM model_version WHERE model = ? AND version = ?"
_APPLIED_MODELS = """
SELECT m.task, v.manifest FROM run_model m
JOIN model_version v ON v.model = m.model AND v.version = m.version WHERE m.run = ?
"""
_LIVE = f"""
SELECT a.session, a.n, a.run, a.task, a.attempt, a.slots, a.token, a.lease, r.workflow, r.version,
    a.started, (SELECT mark = 'cancel' FROM task_run t WHERE t.run = a.run AND t.idx =
    CASE WHEN a.task < {FIRST_ELEMENT} THEN a.task ELSE a.task / {FIRST_ELEMENT} - 1 END)
FROM attempt a JOIN run r ON r.id = a.run WHERE a.ended IS NULL ORDER BY a.session, a.n
"""
#: The workers on which a range of tasks has failed.
_FAILED_ON = """
SELECT s.name FROM attempt a JOIN session s ON s.id = a.session
WHERE a.run = ? AND a.task >= ? AND a.task < ? AND a.state IN ('FAILED', 'TIMED_OUT')
GROUP BY s.name ORDER BY min(a.attempt)
"""
#: The same for each task of a run, up to a limit.
_FAILURES_OF_RUN = """
SELECT a.task, s.name FROM attempt a CROSS JOIN session s ON s.id = a.session
WHERE a.run = ? AND a.state IN ('FAILED', 'TIMED_OUT')
GROUP BY a.task, s.name ORDER BY max(a.attempt) LIMIT 10000
"""
_BLAMES = """
SELECT evidence FROM health_condition
WHERE kind = 'worker_failing' AND present AND evidence != '' ORDER BY since, subject
"""
#: If more tasks than this follow a task, they are not started early (`core.early_starts`): the time
#: of one more commit hardly matters for so many.
MAX_NEXT_TASKS = 16
#: How many tasks of a chain are read at once.
_READ_AHEAD = 16


class _ReadAhead(NamedTuple):
    """What `load_next` knows of a running run. A commit empties the page cache of every reader, so
    one query for many tasks costs much less than one for each. If this is outdated, the ledger
    refuses the start."""

    graph: Graph
    priority: int
    #: The next attempts of some tasks that wait for one last upstream task, by index.
    attempts: dict[int, int]


class StateLoader:
    """Reader of the scheduler's state. `db` is a read-only connection that only this object uses,
    so `load_state` can run on a thread."""

    def __init__(self, db: Database, graphs: GraphCache) -> None:
        self._db = db
        self._graphs = graphs
        self.owners = OwnerLoader(db)
        self.homes = HomeLoader(db)
        self._ahead: dict[str, _ReadAhead] = {}
        self._loaded_revision = 0

    def load_state(self) -> StateLoaded:
        """Reads everything in one transaction."""
        db = self._db
        with db.transaction():
            ready, live = self._ready(" ORDER BY r.seq, t.idx"), self._live()
            return StateLoaded(
                revision=db.value("SELECT value FROM meta WHERE key = 'revision'"),
                sessions=self._sessions(),
                ready=ready,
                live=live,
                cancelling=tuple(
                    row[0]
                    for row in db.query(
                        "SELECT id FROM run WHERE state = 'CANCELLING' ORDER BY seq"
                    )
                ),
                paused=tuple(
                    row[0]
                    for row in db.query("SELECT id FROM run WHERE state = 'PAUSED' ORDER BY seq")
                ),
                timeouts=tuple(
                    (run, expires)
                    for run, expires in db.query(
                        "SELECT id, expires FROM run WHERE state IN ('RUNNING', 'PAUSED')"
                        " AND expires IS NOT NULL ORDER BY seq"
                    )
                )
                + self._cleanup_limits(),
                hard=self._hard(),
                pools=self._pools(),
                rates=self._rates(),
                plans=self._plans(),
                failures=self._failures(ready, live),
                copies=self._copies(),
                blames=self._blames(),
            )

    def complete(self, inputs: list[SchedulerInput]) -> list[SchedulerInput]:
        """Returns the inputs of a step, with what events don't say about their runs."""
        result: list[SchedulerInput] = []
        for each in self.owners.with_owners(inputs):
            if type(each) is RunStarted or type(each) is RunRetried:
                # A run that the loaded state has seen end would never be forgotten.
                is_new = each.revision > self._loaded_revision
                if is_new and (graph := self._graphs.get(self._db, each.workflow, each.version)):
                    failed = self._failures_of(each.run, graph) if type(each) is RunRetried else ()
                    result.append(self._plan(each.run, each.workflow, graph, failed))
            elif type(each) is StateLoaded:
                self._loaded_revision = each.revision
            result.append(each)
        return result

    def _copies(self) -> tuple[tuple[str, int], ...]:
        return tuple(self._db.query(_COPIES))

    def _plans(self) -> tuple[RunPlan, ...]:
        rows = self._db.query(
            "SELECT id, workflow, version FROM run"
            " WHERE state IN ('RUNNING', 'PAUSED', 'CANCELLING') ORDER BY seq"
        )
        return tuple(
            self._plan(run, workflow, graph)
            for run, workflow, version in rows
            if (graph := self._graphs.get(self._db, workflow, version))
        )

    def _plan(
        self, run: str, workflow: str, graph: Graph, failures: tuple[tuple[int, str], ...] = ()
    ) -> RunPlan:
        manifests = dict(self._db.query(_APPLIED_MODELS, (run,))) if graph.models else {}
        for index in graph.endpoints:
            if (served := graph.tasks[index].served) is not None:
                manifests[index] = self._db.value(_MANIFEST, (served.model, served.version))
        models = {index: model_key(hash) for index, hash in manifests.items() if hash}
        return RunPlan(run, workflow, graph.tasks, failures, self.homes.of_run(run, graph), models)

    def _failures_of(self, run: str, graph: Graph) -> tuple[tuple[int, str], ...]:
        return tuple(
            (task_index(index) if task_index(index) in graph.gangs else index, worker)
            for index, worker in self._db.query(_FAILURES_OF_RUN, (run,))
        )

    def _failures(
        self, ready: Iterable[ReadyTask], live: Iterable[LiveAttempt]
    ) -> tuple[tuple[str, int, str], ...]:
        works: dict[tuple[str, int], ReadyTask | LiveAttempt] = {each.key: each for each in live}
        works |= {(task.run, task.index): task for task in ready if not task.looking}
        found = []
        for (run, index), work in works.items():
            if work.attempt > 1 and work.endpoint is None:
                rows = [*self._db.query(_FAILED_ON, (run, index, index + 1))]
                if work.needs is not None and work.needs.nodes > 1:
                    members = element_index(index, 1), element_index(index, work.needs.nodes)
                    rows += self._db.query(_FAILED_ON, (run, *members))
                found += [(run, index, worker) for (worker,) in rows]
        return tuple(found)

    def _blames(self) -> tuple[Blame, ...]:
        return tuple(msgspec.json.decode(text, type=Blame) for (text,) in self._db.query(_BLAMES))

    def _cleanup_limits(self) -> tuple[tuple[str, int], ...]:
        """Returns when the cancelled dynamic runs have to stop cleaning up."""
        return tuple(
            self._db.query(
                "SELECT id, expires FROM run r WHERE state = 'CANCELLING' AND hard = 0"
                " AND EXISTS (SELECT 1 FROM call_history WHERE run = r.id) ORDER BY seq"
            )
        )

    def _hard(self) -> tuple[str, ...]:
        """Returns the runs whose cancellation also ends the tasks that clean up."""
        rows = self._db.query("SELECT id FROM run WHERE state = 'CANCELLING' AND hard = 1")
        return tuple(run for (run,) in rows)

    def _rates(self) -> tuple[tuple[str, str, int], ...]:
        return tuple(self._db.query("SELECT name, rate, started FROM pool WHERE rate != ''"))

    def _pools(self) -> tuple[tuple[str, int], ...]:
        return tuple(self._db.query("SELECT name, places FROM pool ORDER BY name"))

    def load_run(self, run: str) -> RunLoaded:
        self.forget_run(run)
        return RunLoaded(run, self._ready(" AND r.id = ? ORDER BY t.idx", run))

    def load_next(self, run: str, index: int, now: int) -> tuple[ReadyTask, ...]:
        """Returns the tasks of a running run that wait only for the task `index`, as due `now`.
        Returns none if more than `MAX_NEXT_TASKS` tasks follow it."""
        ahead = self._ahead.get(run) or self._read_run(run)
        if ahead is None:
            return ()
        graph, priority, attempts = ahead
        if index >= FIRST_ELEMENT:
            return self._next_element(graph, run, index, now, priority)
        if len(graph.downstream[index]) > MAX_NEXT_TASKS:
            return ()
        found = []
        for down in graph.downstream[index]:
            step = graph.tasks[down].airflow
            if down in graph.decided or graph.tasks[down].failed or (step and step.empty):
                continue
            if down not in attempts:
                is_chained = len(graph.upstream[down]) == 1 and not graph.is_ruled
                attempts.update(
                    self._db.query(
                        "SELECT idx, attempt + 1 FROM task_run WHERE run = ? AND idx >= ?"
                        " AND idx < ? AND waits = 1 AND state = 'WAITING'",
                        (run, down, down + (_READ_AHEAD if is_chained else 1)),
                    )
                )
            if attempt := attempts.pop(down, None):
                task = _ready_task(self._db, graph, run, down, attempt, now, False, priority)
                found.append(task)
        return tuple(found)

    def load_readers(self, run: str, index: int) -> list[int]:
        """Returns the tasks of a running run that use the result of a task or element."""
        ahead = self._ahead.get(run) or self._read_run(run)
        if ahead is None:
            return []
        graph, task = ahead.graph, task_index(index)
        return [down for down in graph.downstream[task] if task in graph.inputs_of(down)]

    def _read_run(self, run: str) -> _ReadAhead | None:
        row = self._db.one(
            "SELECT workflow, version, priority FROM run WHERE id = ? AND state = 'RUNNING'", (run,)
        )
        graph = None if row is None else self._graphs.get(self._db, row[0], row[1])
        if graph is None:
            return None
        ahead = self._ahead[run] = _ReadAhead(graph, row[2], {})
        return ahead

    def forget_run(self, run: str) -> None:
        """Call it after each event of a run that isn't routine, which includes its end."""
        self._ahead.pop(run, None)

    def forget_runs(self) -> None:
        """Call it when a leadership begins, because the events before it were missed."""
        self._ahead.clear()

    def load_decided(self, decisions: Iterable[Decision], now: int) -> tuple[ReadyTask, ...]:
        """Returns the tasks that these decisions make ready."""
        found = []
        for run, index in ((each.run, each.index) for each in decisions if each.outcome == "go"):
            row = self._db.one(
                "SELECT r.workflow, r.version, r.priority, t.attempt + 1 FROM run r"
                " JOIN task_run t ON t.run = r.id WHERE r.id = ? AND t.idx = ?"
                " AND r.state = 'RUNNING' AND t.state = 'WAITING'",
                (run, index),
            )
            graph = None if row is None else self._graphs.get(self._db, row[0], row[1])
            if graph is not None and starts_attempt(graph.tasks[index]):
                found.append(_ready_task(self._db, graph, run, index, row[3], now, False, row[2]))
        return tuple(found)

    def _next_element(
        self, graph: Graph, run: str, index: int, now: int, priority: int
    ) -> tuple[ReadyTask, ...]:
        """Returns the element that is opened when the element `index` ends, or none. In a later
        round, the next element may have succeeded already, so the result is empty."""
        task = task_index(index)
        if graph.is_dynamic:
            return ()  # Only a call opens an element.
        if task in graph.group_upstream:
            return ()  # Its elements open as WAITING.
        found = self._db.one(
            "SELECT cursor FROM map WHERE run = ? AND idx = ? AND cursor < total AND has_rows = 0"
            " AND halted = ''",
            (run, task),
        )
        if found is None:
            return ()
        element = element_index(task, found[0])
        return (_ready_task(self._db, graph, run, element, 1, now, False, priority),)

    def _sessions(self) -> tuple[WorkerSession, ...]:
        columns = (
            "id, name, grp, slots, next_n, registered, silent IS NOT NULL, draining"
            ", endpoints, memory, processors"
        )
        rows = self._db.query(f"SELECT {columns} FROM session WHERE ended IS NULL ORDER BY id")
        return tuple(WorkerSession(*row) for row in rows)

    def _live(self) -> tuple[LiveAttempt, ...]:
        live = []
        for (
            session,
            n,
            run,
            index,
            number,
            slots,
            token,
            lease,
            workflow,
            version,
            started,
            cancelled,
        ) in self._db.query(_LIVE):
            graph = self._graphs.get(self._db, workflow, version)
            assert graph is not None
            needs = graph.endpoints.get(index)
            cleanup = graph.is_ruled and task_index(index) in graph.rules.cleaners
            attempt = LiveAttempt(
                session, n, run, index, number, slots, token, lease, needs, cleanup,
                bool(cancelled),
                pool_claims(self._db, graph, run, index)
                + scheduler_claims(self._db, graph, run, index),
                started if has_growing_lease(graph.task(index)) else None,
                needs=graph.needs_of(index), name=graph.label(index), started=started,
            )  # fmt: skip
            if task_index(index) in graph.booked and (found := read_booking(self._db, session, n)):
                attempt = replace(attempt, **found._asdict())
            live.append(self._of_dynamic_run(graph, attempt) if graph.is_dynamic else attempt)
        return tuple(live)

    def _of_dynamic_run(self, graph: Graph, attempt: LiveAttempt) -> LiveAttempt:
        """A driver has to stop if its worker is draining, and a call if it was cancelled."""
        if depth := driver_depth(self._db, graph, attempt.run, attempt.index):
            stops = self._db.value("SELECT draining FROM session WHERE id = ?", (attempt.session,))
            if (parking := read_parking(self._db, attempt.run)) and parking[0] == Parked.KEPT:
                attempt, depth = replace(attempt, is_kept=True), 0
        else:
            sql = "SELECT cancelled FROM call WHERE run = ? AND idx = ?"
            stops = self._db.value(sql, (attempt.run, attempt.index))
        return replace(attempt, depth=depth, stopping=attempt.stopping or bool(stops))

    def _ready(self, tail: str, *args: str) -> tuple[ReadyTask, ...]:
        """Returns the tasks that can start, then the elements of `maps`."""
        find_graph = partial(self._graphs.get, self._db)
        ready, turns = [], Turns(self._db, find_graph)
        for table in ("task_run", "element"):
            rows = self._db.query(_READY.format(table=table) + tail, args)
            for run, index, attempt, due, retrying, workflow, version, priority, paused in rows:
                graph = self._graphs.get(self._db, workflow, version)
                assert graph is not None
                if paused and not graph.is_looking(index):
                    continue
                if graph.has_datasets and (
                    turns.holds_back(run, graph, index)
                    or lacks_period(self._db, find_graph, run, graph, index)
                ):
                    continue
                task = _ready_task(
                    self._db, graph, run, index, attempt, due, bool(retrying), priority
                )
                if task_index(index) in graph.booked:
                    task = replace(task, restart=read_restart(self._db, run, index))
                if depth := driver_depth(self._db, graph, run, index):
                    task = replace(task, depth=depth)
                ready.append(task)
        return tuple(ready)


def _ready_task(
    db: Database,
    graph: Graph,
    run: str,
    index: int,
    attempt: int,
    due: int,
    retrying: bool,
    priority: int,
) -> ReadyTask:
    """Returns the scheduler's entry for a task that can start. `priority` is that of the run."""
    task = current_task(db, graph, run, index)
    return ReadyTask(
        run, index, attempt, due, task.group, task.slots, priority + task.priority, retrying,
        longest_wait(task), graph.endpoints.get(index), task.spark or "",
        task_index(index) in graph.notebooks, graph.environment_of(index, run),
        bool(graph.secrets_of(index).names), graph.definitions_of(index),
        graph.is_looking(index), task.claims + scheduler_claims(db, graph, run, index),
        needs=graph.needs_of(index), name=graph.label(index), datasets=graph.datasets_of(index),
    )  # fmt: skip
