"""Answers the questions of Airflow tasks. Other workflows don't exist for them."""

from __future__ import annotations

import msgspec

from grampus.domain.airflow.facts import group_ids_of
from grampus.domain.airflow.requests import (
    FindRuns,
    Position,
    ReadStates,
    ReadXComs,
    RunStatus,
    TaskStatus,
)
from grampus.domain.flow.elements import element_number, partial_index, task_index
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import Value
from grampus.ledger.airflow.accepted_runs import (
    accepted_workflow,
    find_accepted,
    read_accepted_states,
)
from grampus.ledger.airflow.commands import StartDagRun
from grampus.ledger.airflow.rules import find_duplicate
from grampus.ledger.airflow.waits import is_crowded
from grampus.ledger.runs.airflow_rows import read_ending, read_instances
from grampus.ledger.runs.airflow_waits import can_hand_over, is_being_stopped, read_wait
from grampus.ledger.runs.apply.overlap import PUBLISHED
from grampus.ledger.runs.apply.rows.run_rows import table_of
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import read_window

#: Airflow's names for the states of tasks and runs. All others are "failed".
STATES = {
    "WAITING": "none", "READY": "scheduled", "RUNNING": "running", "RETRYING": "up_for_retry",
    "SUCCEEDED": "success", "SKIPPED": "skipped", "UPSTREAM_FAILED": "upstream_failed",
    "QUEUED": "queued", "PAUSED": "running",
}  # fmt: skip
IS_PLANNED = "EXISTS (SELECT 1 FROM run_tick t WHERE t.run = run.id)"
#: How many runs from a time on are searched for an interval that starts then.
_MAX_FOLLOWING = 1_000
#: A sensor's checks count once, because each replaces the attempt before it.
_TRIES = (
    "SELECT count(*) FROM attempt WHERE run = ? AND task = ? AND ended IS NOT NULL"
    f" AND NOT {ReasonCode.TRY_CONTINUES.sql('error')}"
)
_RELATED_RUNS = (
    "WITH RECURSIVE related (id) AS (SELECT ?1"
    " UNION SELECT source FROM related JOIN rerun ON run = id"
    " UNION SELECT run FROM related JOIN rerun ON source = id"
    " UNION SELECT resets FROM related JOIN airflow_run ON run = id WHERE resets != ''"
    " UNION SELECT run FROM related JOIN airflow_run ON resets = id WHERE resets != ''"
    " LIMIT 1000)"
    " SELECT id FROM related WHERE id != ?1"
)


def find_dag(queries: RunQueries, run: str) -> Graph | None:
    """Returns the graph of a run if it is an Airflow DAG."""
    row = queries.run_inputs(run)
    graph = None if row is None else queries.graph(row[0], row[1])
    return graph if graph is not None and graph.is_airflow else None


def read_position(queries: RunQueries, run: str, index: int) -> Position:
    db, key = queries.database, (run, index)
    row = db.one(f"SELECT round, started, seq, {IS_PLANNED} FROM run WHERE id = ?", (run,))
    failures = db.value(f"SELECT failures FROM {table_of(index)} WHERE run = ? AND idx = ?", key)
    if row is None or failures is None:
        return Position()  # The run was deleted.
    round, started, number, is_planned = row
    looks, saved = db.one(
        "SELECT looks, saved FROM airflow_ending WHERE run = ? AND idx = ? AND state = 'later'"
        " AND round = ? AND failures = ?",
        (*key, round, failures),
    ) or (0, "")
    total = db.value("SELECT total FROM map WHERE run = ? AND idx = ?", (run, task_index(index)))
    related = _related_runs(queries, run)
    earlier = _tries_in_other_runs(queries, run, index, related)
    rounds = [db.value("SELECT round FROM run WHERE id = ?", (each,)) or 1 for each in related]
    if round > 1:
        earlier += max(db.value(_TRIES, key) - failures, 0)
    saved_before = db.value(
        "SELECT saved FROM airflow_ending WHERE run = ? AND idx = ? AND round = ? AND failures < ?",
        (*key, round, failures),
    )
    graph = find_dag(queries, run)
    wait = None if graph is None else read_wait(db, graph, run, index)
    is_able = graph is not None and can_hand_over(graph, index)
    return Position(
        _map_index(index), total or 0, failures + 1, looks, saved, started or 0, bool(is_planned),
        earlier, round - 1 + sum(rounds),
        _why_killed(queries, run, index) if failures and not (looks or wait) else "",
        run_number=number, saved_before=saved_before or "", can_hand_over=is_able,
        phase=wait.phase if wait else "", due=wait.hand_over.due if wait else 0,
        is_crowded=is_able and is_crowded(queries, run, index),
        has_assets=True,
        triggered=_find_trigger_time(queries, run, related),
    )  # fmt: skip


def _find_trigger_time(queries: RunQueries, run: str, related: list[str]) -> int | None:
    """The first of the related runs counts, because a reset doesn't change a run's dates."""
    graph = find_dag(queries, run)
    if graph is None or not graph.workflow.airflow_rules:
        return None
    created, sender = queries.database.one(
        "SELECT created, sender FROM run LEFT JOIN started_run ON run = id"
        " WHERE id IN (SELECT value FROM json_each(?)) ORDER BY seq LIMIT 1",
        (msgspec.json.encode([run, *related]).decode(),),
    )
    return created if sender and find_dag(queries, sender) else None


def _why_killed(queries: RunQueries, run: str, index: int) -> str:
    """Returns the error of the last attempt that may have begun, unless it has declared its end."""
    db, graph = queries.database, find_dag(queries, run)
    row = db.one(
        "SELECT attempt, error FROM attempt WHERE run = ? AND task = ? AND ended IS NOT NULL"
        " AND (state != 'CANCELLED' OR exit IS NOT NULL) ORDER BY attempt DESC LIMIT 1",
        (run, index),
    )
    if row is None or graph is None or not graph.workflow.airflow_rules:
        return ""
    is_declared = read_ending(db, run, index, row[0]).state.startswith("failed")
    return "" if is_declared else row[1] or "the attempt was stopped"


def _related_runs(queries: RunQueries, run: str) -> list[str]:
    """To Airflow, a run and all its reruns and resets are the same run."""
    return [id for (id,) in queries.database.query(_RELATED_RUNS, (run,))]


def _tries_in_other_runs(queries: RunQueries, run: str, index: int, related: list[str]) -> int:
    if (own := find_dag(queries, run)) is None:
        return 0
    db, tries = queries.database, 0
    for other in related:
        if graph := find_dag(queries, other):
            tries += db.value(_TRIES, (other, graph.find(own.label(index))))
    return tries


def _map_index(index: int) -> int:
    number = element_number(index)
    return -1 if number is None else number


def read_xcoms(queries: RunQueries, asked: ReadXComs) -> dict[int, Value]:
    db, found = queries.database, {}
    sql = "SELECT encoding, data, blob, size FROM output WHERE run = ? AND task = ?"
    with db.transaction():
        graph = find_dag(queries, asked.run)
        if graph is None or asked.task not in graph.index:
            return {}
        index = graph.index[asked.task]
        # In a mapped group, the elements after those that succeeded go on after a cancellation.
        is_grouped = index in graph.group_upstream
        for each in read_instances(db, asked.run, index, asked.index, of_cancelled=is_grouped):
            if each.idx in graph.maps or asked.index not in (None, _map_index(each.idx)):
                continue
            row = db.one(sql, (asked.run, each.idx))
            if row is None and each.attempt:
                row = db.one(sql, (asked.run, partial_index(each.idx)))
            if row is not None and row[0] == "json":
                found[_map_index(each.idx)] = Value(*row)
    return found


def read_states(queries: RunQueries, asked: ReadStates) -> list[TaskStatus]:
    if accepted := accepted_workflow(asked.run):
        return read_accepted_states(queries, accepted, asked)
    db, found, names = queries.database, [], set(asked.tasks)
    with db.transaction():
        graph = find_dag(queries, asked.run)
        related = _related_runs(queries, asked.run)
        expired = db.value("SELECT expired FROM run WHERE id = ?", (asked.run,))
        skips_rest = bool(expired and graph is not None and graph.workflow.airflow_rules)
        for index, task in enumerate(() if graph is None else graph.tasks):
            if task.airflow is None or (names and task.name not in names):
                continue
            for each in read_instances(db, asked.run, index, asked.index):
                timed_out = skips_rest and each.state == "CANCELLED"
                state = "skipped" if timed_out else STATES.get(each.state, "failed")
                ending = read_ending(db, asked.run, each.idx, each.attempt)
                declared = ending.state
                if state == "up_for_retry" and declared == "later":
                    state = "up_for_reschedule"
                unreported = (
                    state == "failed" and each.attempt > 0 and not declared.startswith("failed")
                )
                assert graph is not None
                wait = read_wait(db, graph, asked.run, each.idx)
                tries = db.value(_TRIES, (asked.run, each.idx)) + bool(wait or state == "running")
                # A trigger that is interrupted cancels its job unless its task is still deferred.
                is_deferred = wait is not None and wait.hand_over.phase == "trigger"
                if is_deferred and not is_being_stopped(db, graph, asked.run, each.idx):
                    state = "deferred"
                if related:
                    tries += _tries_in_other_runs(queries, asked.run, each.idx, related)
                started, ended = db.one(
                    "SELECT started, ended FROM attempt WHERE run = ? AND task = ? AND attempt = ?",
                    (asked.run, each.idx, each.attempt),
                ) or (None, None)
                found.append(
                    TaskStatus(
                        task.name,
                        task.airflow.task,
                        _map_index(each.idx),
                        state,
                        each.reason,
                        unreported,
                        tries,
                        started,
                        ended,
                        msgspec.json.decode(ending.lengths).get("return_value"),
                        group_ids_of(task.airflow),
                        timed_out,
                    )
                )
    return found


def find_runs(queries: RunQueries, asked: FindRuns, own: str) -> list[RunStatus]:
    """Leaves out trials, except the run `own`."""
    order, limit = ("DESC", asked.limit) if asked.at is None else ("ASC", _MAX_FOLLOWING)
    found = []
    for (
        id,
        version,
        state,
        tick,
        params,
        is_planned,
        started,
        ended,
        number,
    ) in queries.database.query(
        f"SELECT id, version, state, tick, params, {IS_PLANNED}, started, ended, seq FROM run"
        f" WHERE workflow = ?1 AND (id = ?2 OR {PUBLISHED}) AND (?3 IS NULL OR tick >= ?3)"
        " AND (?4 IS NULL OR tick < ?4)"
        " AND (?5 IS NULL OR json_extract(CAST(params AS TEXT), '$.run_id') = ?5)"
        f"{' AND ended IS NULL' if asked.is_active else ''}"
        f" ORDER BY tick {order}, seq DESC LIMIT ?6",
        (asked.workflow, own, asked.at, asked.before, asked.run_id, limit),
    ):
        graph = queries.graph(asked.workflow, version)
        if graph is None or not graph.is_airflow:
            continue
        start = read_window(queries, id, graph.workflow, tick).start
        if asked.at in (None, tick, start):
            found.append(
                RunStatus(
                    id, STATES.get(state, "failed"), tick, start, msgspec.json.decode(params),
                    bool(is_planned), started, ended, number,
                )
            )  # fmt: skip
    if asked.at is not None and not asked.is_active:
        found = [*find_accepted(queries, asked.workflow, asked.at, found), *found]
    return sorted(found, key=lambda run: -run.tick)[: asked.limit]


def find_duplicate_run(queries: RunQueries, command: StartDagRun) -> str | None:
    """Returns the run whose id or logical date the command asks for."""
    found = find_duplicate(queries.database, command)
    return None if found is None else found[0]
