"""Begins and ends the turns of runs at datasets, in the transaction that causes it.

A writer whose turn hasn't come stays READY, but `TurnAwaited` takes it out of the scheduler's
queue, and another `TaskReady` puts it back. So does one that has a rival for its partitions.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from typing import Any, TypeGuard

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.elements import task_index
from grampus.domain.run import FINAL_RUN, AttemptState, RunState, TaskState
from grampus.ledger.runs.apply.calls.open_maps import read_history
from grampus.ledger.runs.apply.rows.run_rows import RunRow, emit_ready, read_run, table_of
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.drafts import find_conflict, read_drafts
from grampus.ledger.runs.dataset_flow.inputs import END, read_levels
from grampus.ledger.runs.dataset_flow.ordering import read_ordering
from grampus.ledger.runs.dataset_flow.rivals import find_rival
from grampus.ledger.runs.dataset_flow.turns import Hold, Turns, held_by, other_holders
from grampus.ledger.runs.dataset_rows import has_claims, trial_of
from grampus.ledger.runs.events import (
    AttemptFinished,
    AttemptStarted,
    CallsChanged,
    Event,
    RunFinished,
    RunPaused,
    RunStarted,
    TaskBegun,
    TaskFinished,
    TaskReady,
    TaskWork,
    TurnAwaited,
)
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.story import listed

#: After one of these, a run may have finished writing, or have nothing to do but wait.
_PROGRESS = frozenset(
    {AttemptFinished, CallsChanged, RunFinished, RunPaused, TaskBegun, TaskFinished, TaskWork}
)
#: When many maps compete for a turn, each queues so many elements. The winner then queues the rest.
_BEFORE_TURN = 16
READY_TASKS = """
SELECT idx, state, attempt, due, reason FROM task_run
WHERE run = ?1 AND state IN ('READY', 'RETRYING')
UNION ALL SELECT idx, state, attempt, due, reason FROM element
WHERE run = ?1 AND state IN ('READY', 'RETRYING') ORDER BY idx
"""
_UNFINISHED = """
SELECT idx FROM task_run WHERE run = ? AND state IN ('WAITING', 'READY', 'RETRYING', 'RUNNING')
"""
_HOLDERS = "SELECT run FROM dataset_hold"
#: A row without a run says that there are claims, so that other workflows need no second query.
_HOLDERS_AND_CLAIMS = f"""
{_HOLDERS} UNION ALL SELECT '' WHERE (SELECT min(run) FROM partition_claim) IS NOT NULL
"""
_LIVE = "SELECT task FROM attempt INDEXED BY attempt_live WHERE ended IS NULL AND run = ?"
ACTIVE_USERS = """
SELECT r.id FROM run r CROSS JOIN dataset_run d ON d.run = r.id
WHERE r.state IN ('RUNNING', 'CANCELLING') ORDER BY r.seq
"""
_SUB_RUNS = """
SELECT r.id FROM sub_run s CROSS JOIN run r ON r.id = s.child
WHERE s.run = ? AND r.state IN ('RUNNING', 'PAUSED', 'CANCELLING') ORDER BY s.idx
"""


def pass_turns(tx: RunTransaction, events: list[object]) -> None:
    observed = list(filter(_concerns_turns, events))
    if not observed:
        return
    changed = set[str]()
    for event in observed:
        if isinstance(event, AttemptStarted):
            changed |= _take(tx, event)
        elif isinstance(event, AttemptFinished) and event.state != AttemptState.SUCCEEDED:
            changed |= _keep_for_retry(tx, event)
        elif isinstance(event, RunStarted):
            changed |= _take_for_drafts(tx, event)
    rows = tx.db.query(_HOLDERS_AND_CLAIMS)
    ready = [(event.run, event.index) for event in observed if isinstance(event, TaskReady)]
    uses_claims = ("",) in rows or any(_read(tx, run)[1].partly_written(i) for run, i in ready)
    affected: Collection[tuple[str, int]] = ()
    if uses_claims:
        from grampus.ledger.datasets.claims import update_claims

        affected = update_claims(tx, observed)
    elif not rows:
        return
    holders, at = {run for (run,) in rows}, observed[-1].at
    for event in observed:
        if isinstance(event, AttemptFinished) and _written_by(tx, event):
            for level in read_levels(tx.db, tx.find_graph, event.run, event.index):
                tx.db.execute("UPDATE dataset_hold SET at = ? WHERE run = ?", (event.at, level.run))
    for holder in dict.fromkeys(
        level.run
        for run in dict.fromkeys(event.run for event in observed)
        for level in read_levels(tx.db, tx.find_graph, run, END)
        if level.run in holders
    ):
        changed |= _release_finished(tx, holder)
        while found := _who_gives_way(tx, holder):
            changed |= give_way(tx, *found)
    if uses_claims:
        changed |= _take_while_waiting(tx, at, [*affected, *ready])
    turns = Turns(tx.db, tx.find_graph)
    for run, index in ready:
        if turns.holds_back(run, _read(tx, run)[1], index):
            tx.emit(TurnAwaited, at=at, keep=False, run=run, indexes=(index,))
    for run, index in affected:
        _update_queue(tx, at, turns, run, only=index)
    update_queues(tx, at, changed)


def give_way(tx: RunTransaction, run: str, why: str) -> set[str]:
    """Ends a run's turns, and returns their datasets. An atomic run keeps its drafts, and
    fails at its end if their bases have changed."""
    names = held_by(tx.db, run)
    tx.db.execute("DELETE FROM dataset_hold WHERE run = ?", (run,))
    if why:
        add_warning(tx, run, f"it lost its turn at {listed(sorted(names))}, because {why}")
    return names


def update_queues(tx: RunTransaction, at: int, changed: set[str]) -> None:
    """Call it with the datasets at which a turn has begun or ended."""
    if changed and has_claims(tx.db):
        from grampus.ledger.datasets.claims import needing_all

        sql = "SELECT DISTINCT name FROM partition_claim WHERE state = 'held' ORDER BY name"
        for (name,) in tx.db.query(sql):
            changed = changed | _take_while_waiting(tx, at, needing_all(tx, name))
    turns = Turns(tx.db, tx.find_graph)
    for (run,) in tx.db.query(ACTIVE_USERS) if changed else ():
        own = (each.writes for each in _read(tx, run)[1].usages.values())
        if not all(map(changed.isdisjoint, (*own, *turns.repeated_by(run).values()))):
            _update_queue(tx, at, turns, run)


def _concerns_turns(event: object) -> TypeGuard[Event]:
    if isinstance(event, (AttemptStarted, TaskReady)):
        return bool(event.datasets)
    return type(event) in _PROGRESS or type(event) is RunStarted


def _read(tx: RunTransaction, run: str) -> tuple[RunRow, Graph]:
    row = read_run(tx, run)
    assert row is not None
    return row, tx.graph(row.workflow, row.version)


def _take(tx: RunTransaction, event: AttemptStarted) -> set[str]:
    """Returns the datasets whose turn has begun."""
    holds = Turns(tx.db, tx.find_graph).taken_by(event.run, _read(tx, event.run)[1], event.index)
    return _hold(tx, event.at, holds)


def _written_by(tx: RunTransaction, event: AttemptFinished) -> list[str]:
    if not tx.db.one("SELECT 1 FROM dataset_run WHERE run = ?", (event.run,)):
        return []
    return sorted(_read(tx, event.run)[1].task(event.index).writes)


def _keep_for_retry(tx: RunTransaction, event: AttemptFinished) -> set[str]:
    """A run's only writer needs no turn until an attempt fails, so most runs never take one."""
    db, run, index = tx.db, event.run, event.index
    if not _written_by(tx, event):
        return set()
    state = db.value(f"SELECT state FROM {table_of(index)} WHERE run = ? AND idx = ?", (run, index))
    if state not in (TaskState.READY, TaskState.RETRYING):
        return set()
    held, names = held_by(db, run), _read(tx, run)[1].wholly_written(index)
    free = [name for name in names if name not in held and not other_holders(db, run, name)]
    return _hold(tx, event.at, [Hold(name, run) for name in free])


def _take_while_waiting(tx: RunTransaction, at: int, tasks: Iterable[tuple[str, int]]) -> set[str]:
    """A writer that needs a whole dataset takes its turn while it waits for writers of partitions,
    so that no later one can overtake it."""
    db, changed, seen = tx.db, set[str](), set[tuple[str, int]]()
    for run, index in tasks:
        if (run, task_index(index)) in seen or not _read_ready(tx, run, index):
            continue
        seen.add((run, task_index(index)))
        (row, graph), turns = _read(tx, run), Turns(db, tx.find_graph)
        rival = find_rival(db, run, graph, index)
        if rival is None or rival.cause != "drain" or row.state == RunState.PAUSED:
            continue
        if read_ordering(db, graph, run) and not turns.blockers(run, graph, index):
            lacking = sorted(set(graph.wholly_written(index)) - held_by(db, run))
            own = [Hold(name, run) for name in lacking]
            changed |= _hold(tx, at, [*turns.taken_by(run, graph, index), *own])
    return changed


def _read_ready(tx: RunTransaction, run: str, index: int) -> list[Any]:
    """Returns the row of `READY_TASKS` for one task or element, if it has one."""
    return tx.db.query(
        f"SELECT idx, state, attempt, due, reason FROM {table_of(index)}"
        " WHERE run = ? AND idx = ? AND state IN ('READY', 'RETRYING')",
        (run, index),
    )


def _take_for_drafts(tx: RunTransaction, event: RunStarted) -> set[str]:
    """A rerun that continues from drafts needs its datasets at once."""
    db, run = tx.db, event.run
    ordering = read_ordering(db, _read(tx, run)[1], run) if read_drafts(db, run) else None
    if ordering is None or find_conflict(db, run, ordering.writes):
        return set()
    return _hold(tx, event.at, [Hold(name, run) for name in ordering.writes])


def _hold(tx: RunTransaction, at: int, holds: list[Hold]) -> set[str]:
    rows = [(name, trial_of(tx.db, run), run, at) for name, run in holds]
    tx.db.executemany("INSERT OR IGNORE INTO dataset_hold VALUES (?, ?, ?, ?)", rows)
    return {each.name for each in holds}


def _is_atomic(tx: RunTransaction, run: str) -> bool:
    """Returns True if a run keeps its turns, because it has yet to publish."""
    row, graph = _read(tx, run)
    return graph.workflow.atomic and row.state not in FINAL_RUN


def _release_finished(tx: RunTransaction, run: str) -> set[str]:
    """Ends the turns at the datasets whose writers have all ended, and returns those."""
    if _is_atomic(tx, run):
        return set()
    ordering = read_ordering(tx.db, _read(tx, run)[1], run)
    assert ordering is not None
    names = held_by(tx.db, run)
    for (index,) in tx.db.query(_UNFINISHED, (run,)):
        if index in ordering.usages:
            names.difference_update(ordering.usages[index].writes)
    rows = [(name, run) for name in sorted(names)]
    tx.db.executemany("DELETE FROM dataset_hold WHERE name = ? AND run = ?", rows)
    return names


def _who_gives_way(tx: RunTransaction, holder: str) -> tuple[str, str] | None:
    """Returns the holder if it only waits for something other than a turn, the youngest run of a
    cycle in which it waits for turns, or else None. The text is for `give_way`."""
    if not tx.db.one("SELECT 1 FROM dataset_hold WHERE run = ?", (holder,)):
        return None
    turns, paths, seen = Turns(tx.db, tx.find_graph), [[holder]], {holder}
    for path in paths:
        if (awaited := _awaited_holders(tx, turns, path[-1])) is None:
            continue
        if not awaited and not _is_atomic(tx, path[-1]):
            return path[-1], ""
        if holder in awaited:
            sql = "SELECT seq FROM run WHERE id = ?"
            giver = max(path, key=lambda run: (not _is_atomic(tx, run), tx.db.value(sql, (run,))))
            why = f"the runs {listed(path)} were waiting for each other"
            return giver, why if _is_atomic(tx, giver) else ""
        paths += [[*path, run] for run in sorted(awaited - seen)]
        seen |= awaited
    return None


def _awaited_holders(tx: RunTransaction, turns: Turns, holder: str) -> set[str] | None:
    """Returns None while a run or one of its sub-runs has work to do. Otherwise, it returns the
    runs whose turns they wait for."""
    awaited = set[str]()
    for row, graph in _family(tx, holder):
        if any(_is_work(tx, row, graph, index) for (index,) in tx.db.query(_LIVE, (row.id,))):
            return None
        if row.state == RunState.PAUSED:
            continue
        if tx.db.one("SELECT 1 FROM work WHERE run = ? AND kind != 'wait'", (row.id,)):
            return None
        for index, *_ in tx.db.query(READY_TASKS, (row.id,)):
            if blockers := turns.blockers(row.id, graph, index):
                awaited.update(each.run for each in blockers)
            elif _is_work(tx, row, graph, index):
                return None
    return awaited


def _family(tx: RunTransaction, run: str) -> Iterator[tuple[RunRow, Graph]]:
    yield _read(tx, run)
    for (child,) in tx.db.query(_SUB_RUNS, (run,)):
        yield from _family(tx, child)


def _is_work(tx: RunTransaction, row: RunRow, graph: Graph, index: int) -> bool:
    """A sensor only waits, and so does a workflow function that has open calls or timers."""
    if graph.is_dynamic and index == DRIVER:
        return not read_history(tx, row.id).open
    return not graph.is_looking(index)


def _update_queue(
    tx: RunTransaction, at: int, turns: Turns, run: str, only: int | None = None
) -> None:
    """Holds back the writers that have to wait, and queues the other tasks with datasets."""
    (row, graph), held = _read(tx, run), []
    ready = tx.db.query(READY_TASKS, (run,)) if only is None else _read_ready(tx, run, only)
    queued, takes_turn = Counter[int](), set[int]()
    for index, state, attempt, due, reason in ready:
        if (task := task_index(index)) in takes_turn:
            continue
        if turns.holds_back(run, graph, index):
            held.append(index)
        elif graph.datasets_of(index):
            queued[task] += 1
            if queued[task] == _BEFORE_TURN and graph.partly_written(task) and not graph.is_dynamic:
                if turns.taken_by(run, graph, index):
                    takes_turn.add(task)
            emit_ready(
                tx, at, row, graph, index, attempt + 1, due, TaskState(state), reason, again=True,
                keep=False,
            )  # fmt: skip
    if held:
        tx.emit(TurnAwaited, at=at, keep=False, run=run, indexes=tuple(held))


def queue_after_period(tx: RunTransaction, at: int, run: str) -> None:
    """Announces the tasks that `lacks_period` has kept from starting."""
    if read_run(tx, run) is not None:
        for row, _ in _family(tx, run):
            _update_queue(tx, at, Turns(tx.db, tx.find_graph), row.id)
