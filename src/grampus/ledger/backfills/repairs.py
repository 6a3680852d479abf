"""Decides what a repair does with one tick. The preview, the leader and `apply` all ask here."""

from __future__ import annotations

from typing import Any, Literal, NamedTuple

import msgspec

from grampus.domain.reruns.selection import Selection
from grampus.domain.run import FINAL_RUN, RunState
from grampus.domain.schedules.schedule_names import is_named, workflow_of
from grampus.ids import BACKFILL_PREFIX
from grampus.ledger.succeeded_ticks.apply import last_deletion
from grampus.ledger.succeeded_ticks.open_repairs import has_repairs
from grampus.storage.sqlite import Database

Action = Literal["repair", "wait", "whole", "skip", "stop"]

_SOURCE = """
SELECT id FROM run WHERE id IN (
    SELECT run FROM run_tick WHERE workflow = ?1 AND tick = ?2 AND schedule = ?3
    UNION ALL SELECT run FROM tick WHERE workflow = ?4 AND tick = ?2 UNION ALL SELECT ?5
) AND version > ?6 AND (state != 'CANCELLED' OR started IS NOT NULL)
ORDER BY ended IS NULL DESC, seq DESC LIMIT 1
"""
_NO_RUN = "there is no run to reuse results from"


class Repair(NamedTuple):
    """What a user has asked for. The fields are columns of `backfill`."""

    schedule: str
    version: int
    params: bytes
    selected: str
    tasks: str
    without_run: str
    id: str = ""
    cause: str = ""


class TickRepair(NamedTuple):
    action: Action
    reason: str = ""
    #: The run that is repaired.
    source: str = ""
    selection: Selection = Selection()


def read_repair(db: Database, backfill: str) -> Repair | None:
    """Returns None for a backfill that runs whole workflows."""
    sql = f"SELECT {', '.join(Repair._fields)} FROM backfill WHERE id = ? AND tasks != ''"
    row = db.one(sql, (backfill,)) if has_repairs(db) else None
    return None if row is None else Repair(*row)


def find_source(db: Database, schedule: str, tick: int, known: str = "") -> str | None:
    """Returns the active run of a tick, or else its newest one. `known` is a further candidate."""
    workflow, named = workflow_of(schedule), schedule if is_named(schedule) else ""
    deleted, _ = last_deletion(db, workflow)
    run: str | None = db.value(_SOURCE, (workflow, tick, named, schedule, known, deleted))
    return run


def source_in(db: Database, backfill: str, schedule: str, tick: int) -> str | None:
    """Like `find_source`, but also finds a dependent run that stands for no planned tick."""
    sql = "SELECT run FROM backfill_dependent WHERE backfill = ? AND tick = ?"
    return find_source(db, schedule, tick, db.value(sql, (backfill, tick)) or "")


def decide_tick(db: Database, repair: Repair, tick: int) -> TickRepair:
    known, tasks = "", repair.tasks
    if repair.cause:
        sql = "SELECT run, tasks, needs FROM backfill_dependent WHERE backfill = ? AND tick = ?"
        known, tasks, needs = db.one(sql, (repair.id, tick))
        for upstream, its_tick in msgspec.json.decode(needs):
            if held := _held_by(db, upstream or repair.cause, its_tick):
                return held
    source = find_source(db, repair.schedule, tick, known)
    if source is None:
        return _without_run(repair)
    selection = Selection(Selection.parse(tasks).names, unfinished=True)
    state, version, params, earlier = db.one(
        "SELECT state, version, params, selection FROM run LEFT JOIN rerun ON run = id"
        " WHERE id = ?",
        (source,),
    )
    if state not in FINAL_RUN:
        return TickRepair("wait", f"run {source} is still {state} and has to end first", source)
    if repair.selected == "failed" and state != RunState.FAILED:
        return TickRepair("skip", "the run didn't fail")
    if repair.selected == "missing" and (state, version) == (RunState.SUCCEEDED, repair.version):
        values: dict[str, Any] = msgspec.json.decode(params)
        is_covered = set(selection.names) <= set(Selection.parse(earlier or "").names)
        if is_covered and values | msgspec.json.decode(repair.params) == values:
            return TickRepair("skip", f"already repaired with version {version}")
    return TickRepair("repair", "", source, selection)


def _without_run(repair: Repair) -> TickRepair:
    if repair.cause:
        return TickRepair("stop", "its run was deleted")
    if repair.without_run == "skip" or repair.selected == "failed":
        return TickRepair("skip", _NO_RUN)
    if repair.without_run == "run":
        return TickRepair("whole", _NO_RUN)
    advice = "To skip such dates, add --without-run skip. To run every task, add --without-run run"
    return TickRepair("stop", f"{_NO_RUN}. {advice}")


def _held_by(db: Database, upstream: str, tick: int) -> TickRepair | None:
    """Returns None once a run, or a tick of a backfill, has been repaired."""
    waits = TickRepair("wait", f"{upstream} has to repair its input first")
    run = upstream
    if upstream.startswith(BACKFILL_PREFIX):
        run, state, is_active, is_retrying = db.one(
            "SELECT t.run, t.state, b.ended IS NULL, b.again IS NOT NULL FROM backfill b"
            " LEFT JOIN backfill_tick t ON t.backfill = b.id AND t.tick = ? WHERE b.id = ?",
            (tick, upstream),
        ) or ("", None, False, False)
        if state == RunState.SUCCEEDED:
            return None
        if is_active and (state is None or is_retrying):
            return waits
    # If the repair failed, a user may have continued it in another run.
    rows = db.query(
        "WITH RECURSIVE later (id) AS"
        " (SELECT ?1 UNION SELECT run FROM rerun JOIN later ON source = id)"
        " SELECT state FROM later CROSS JOIN run USING (id)"
        " WHERE id = ?1 OR created >= (SELECT ended FROM run WHERE id = ?1)",
        (run,),
    )
    states = {state for (state,) in rows}
    if RunState.SUCCEEDED in states:
        return None
    if states.difference(FINAL_RUN):
        return waits
    return TickRepair("stop", f"{upstream} hasn't repaired its input")


def with_backfill_options(advice: str) -> str:
    """Rewords the planner's advice for `backfill start`, where `--from` takes a date."""
    advice = advice.replace(". To reuse the result anyway, pass --keep-results", "")
    return advice.replace("--from ", "--task ")
