"""Reads where a try of an Airflow task stands, and what its live or next attempt occupies."""

from __future__ import annotations

from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from grampus.domain.airflow.requests import HandOver
from grampus.domain.airflow.waiting import HOLDING_PRIORITY, Phase, frees_slots
from grampus.domain.flow.elements import task_index
from grampus.domain.workflow import PoolClaim, Task
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database


class WaitRow(NamedTuple):
    """See the table `airflow_wait`."""

    hand_over: HandOver
    phase: Phase
    holds: str
    attempt: int
    crashes: int


def can_hand_over(graph: Graph, index: int) -> bool:
    return graph.is_airflow and frees_slots(graph.task(index))


def read_wait(db: Database, graph: Graph, run: str, index: int) -> WaitRow | None:
    if not can_hand_over(graph, index):
        return None
    row = db.one(
        "SELECT hand_over, phase, holds, attempt, crashes FROM airflow_wait"
        " WHERE run = ? AND idx = ?",
        (run, index),
    )
    return None if row is None else WaitRow(msgspec.json.decode(row[0], type=HandOver), *row[1:])


def current_task(db: Database, graph: Graph, run: str, index: int) -> Task:
    """Returns any task with the slots, pool and priority of its live or next attempt."""
    task = graph.task(index)
    if not graph.is_airflow or (wait := read_wait(db, graph, run, index)) is None:
        return task
    if wait.phase == "trigger":
        task = replace(task, slots=0, pool=task.pool if "pool" in wait.holds else None)
    if wait.holds:
        return replace(task, priority=HOLDING_PRIORITY)
    # Tasks that take turns must not overtake each other.
    return task if task.slots else replace(task, priority=0)


def pool_claims(db: Database, graph: Graph, run: str, index: int) -> tuple[PoolClaim, ...]:
    """Returns the places in pools that an attempt holds. In a gang, member 0 holds them."""
    return () if graph.is_member(index) else current_task(db, graph, run, index).claims


def waiting_reason(db: Database, graph: Graph, run: str, index: int) -> str:
    """Returns why a try has been handed over, until its operator runs again."""
    wait = read_wait(db, graph, run, index)
    return "" if wait is None else wait.hand_over.reason


def is_being_stopped(db: Database, graph: Graph, run: str, index: int) -> bool:
    """Returns True if a user or the end of its run stops an Airflow task."""
    state, is_hard, mark = db.one(
        "SELECT r.state, r.hard, t.mark FROM run r JOIN task_run t ON t.run = r.id"
        " WHERE r.id = ? AND t.idx = ?",
        (run, task_index(index)),
    )
    cleans_up = task_index(index) in graph.rules.cleaners and not is_hard
    return bool(mark == "cancel" or (state == "CANCELLING" and not cleans_up))
