"""Decides what a repair does with one tick. The preview, the leader and `apply` all ask here."""

from __future__ import annotations

from typing import Any, Literal, NamedTuple

import msgspec

from grampus.domain.reruns.selection import Selection
from grampus.domain.run import FINAL_RUN, RunState
from grampus.domain.schedules.schedule_names import is_named, workflow_of
from grampus.ids import BACKFILL_PREFIX
from grampus.ledger.backfills.rows import CANCELLED, PAUSED, RUNNING, SUCCEEDED
from grampus.ledger.backfills.selection import DONE
from grampus.ledger.backfills.ticks import tick_results
from grampus.ledger.runs.apply.rows.started_rows import has_started
from grampus.ledger.runs.former_names import names_with_runs, with_workflow
from grampus.ledger.runs.replacements import newest_repair
from grampus.ledger.succeeded_ticks.apply import last_deletion
from grampus.ledger.succeeded_ticks.open_repairs import open_repairs
from grampus.storage.sqlite import Database

Action = Literal["repair", "wait", "whole", "skip", "stop"]

_SOURCE = """
SELECT id FROM run WHERE id IN (
    SELECT run FROM run_tick WHERE workflow = ?1 AND tick = ?2 AND schedule = ?3
    UNION ALL SELECT run FROM tick WHERE workflow = ?4 AND tick = ?2 UNION ALL SELECT ?5
) AND +workflow = ?1 AND version > ?6 AND (state != 'CANCELLED' OR started IS NOT NULL)
ORDER BY ended IS NULL DESC, seq DESC LIMIT 1
"""
_ACTIVE = """
SELECT min(id) FROM run_tick t CROSS JOIN run ON id = t.run
WHERE t.workflow = ? AND t.tick = ? AND t.schedule = ? AND ended IS NULL
"""
#: A run that a repair has made for a date without one has no selection, but covers the repair's.
_EARLIER = """
SELECT r.state, r.version, r.params, coalesce(e.selection, b.tasks) FROM run r
LEFT JOIN rerun e ON e.run = r.id LEFT JOIN run_tick t ON t.run = r.id
LEFT JOIN backfill b ON b.id = t.backfill WHERE r.id = ?
"""
#: Finds a cancelled rerun that depends on the repair `?1` of the tick `?2`, even indirectly.
_CANCELLED_DEPENDENT = f"""
WITH RECURSIVE unfinished (backfill, tick) AS (
    SELECT b.id, d.tick FROM backfill b CROSS JOIN backfill_dependent d ON d.backfill = b.id
    LEFT JOIN backfill_tick t ON t.backfill = b.id AND t.tick = d.tick
    WHERE b.cause IN (?1, (SELECT backfill FROM run_tick WHERE run = ?1))
    AND b.state = '{CANCELLED}' AND coalesce(t.state != '{SUCCEEDED}', d.tick >= b.next_tick)
    UNION SELECT json_extract(need.value, '$[0]'), json_extract(need.value, '$[1]')
    FROM unfinished CROSS JOIN backfill_dependent d USING (backfill, tick)
    CROSS JOIN json_each(CAST(d.needs AS TEXT)) need
) SELECT 1 FROM unfinished WHERE backfill = '' AND tick = ?2 LIMIT 1
"""
_STALE = "SELECT 1 FROM tick_link WHERE stale > 0 AND schedule = ? AND tick = ?"
_FOLLOWED = """
SELECT used, first, last FROM tick_link WHERE name = ? AND tick = ? AND schedule = ? AND via = ''
ORDER BY used, first
"""
_GAVE_UP = f"SELECT 1 FROM backfill WHERE id = ? AND state = '{PAUSED}' AND failures >= max_failed"
_NO_RUN = "there is no run to reuse results from"
#: In place of the tasks of a listed tick: a follower that has never had a run for it.
NEW_RUN = "+new"
#: Before the backfill that a listed tick needs: that one may change the tick's partitions. If it
#: fails, the tick is left as it is.
MAY_CHANGE = "?"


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
    dependents: bool = False

    @property
    def is_listed(self) -> bool:
        """True if its ticks are in `backfill_dependent`."""
        return bool(self.cause) or self.selected == "outdated"


class TickRepair(NamedTuple):
    action: Action
    reason: str = ""
    #: The run that is repaired.
    source: str = ""
    selection: Selection = Selection()


def read_repair(db: Database, backfill: str) -> Repair | None:
    """Returns None for a backfill that runs whole workflows."""
    sql = f"SELECT {', '.join(Repair._fields)} FROM backfill WHERE id = ? AND tasks != ''"
    row = db.one(sql, (backfill,))
    return None if row is None else Repair(*row)


def find_source(db: Database, schedule: str, tick: int, known: str = "") -> str | None:
    """Returns the active run of a tick, or else its newest one. `known` is a further candidate."""
    workflow, named = workflow_of(schedule), schedule if is_named(schedule) else ""
    # A run under a former name can't be continued, but a repair has to wait for its end.
    for former in names_with_runs(db, workflow)[:-1]:
        if active := db.value(_ACTIVE, (former, tick, with_workflow(named, former))):
            return str(active)
    deleted, _ = last_deletion(db, workflow)
    run: str | None = db.value(_SOURCE, (workflow, tick, named, schedule, known, deleted))
    return run


def source_in(db: Database, backfill: str, schedule: str, tick: int) -> str | None:
    """Like `find_source`, but also finds a dependent run that stands for no planned tick."""
    sql = "SELECT run, is_started FROM backfill_dependent WHERE backfill = ? AND tick = ?"
    known, is_started = db.one(sql, (backfill, tick)) or ("", False)
    if not is_started:
        return find_source(db, schedule, tick, known)
    newest, _ = newest_repair(db, known) or (known, "")
    run: str | None = db.value("SELECT id FROM run WHERE id = ?", (newest,))
    return run


def decide_tick(db: Database, repair: Repair, tick: int) -> TickRepair:
    tasks = repair.tasks
    if repair.is_listed:
        tasks, needs, is_started = db.one(
            "SELECT tasks, needs, is_started FROM backfill_dependent"
            " WHERE backfill = ? AND tick = ?",
            (repair.id, tick),
        )
        for upstream, its_tick in msgspec.json.decode(needs):
            needed = upstream.removeprefix(MAY_CHANGE) or repair.cause
            if held := _held_by(db, repair, needed, its_tick, is_started):
                is_left = held.action == "stop" and upstream.startswith(MAY_CHANGE)
                return TickRepair("skip", held.reason) if is_left else held
    source = source_in(db, repair.id, repair.schedule, tick)
    state, version, params, earlier = db.one(_EARLIER, (source,)) or (None, 0, b"", None)
    if source is not None and state not in FINAL_RUN:
        return TickRepair("wait", f"run {source} is still {state} and has to end first", source)
    if tasks == NEW_RUN:
        is_done = tick_results(db, repair.schedule, tick, tick).get(tick) == DONE
        return TickRepair("skip", "it has succeeded meanwhile") if is_done else TickRepair("whole")
    if repair.selected == "outdated" and not db.one(_STALE, (repair.schedule, tick)):
        return TickRepair("skip", "nothing that it used has run again")
    if repair.selected == "outdated" and (held := _held_by_followed(db, repair.schedule, tick)):
        return held
    if not tasks or (source is None and repair.selected == "outdated"):
        return TickRepair("whole", _NO_RUN)
    if source is None:
        return _without_run(repair)
    selection = Selection(Selection.parse(tasks).names, unfinished=True)
    if repair.selected == "failed" and state != RunState.FAILED:
        return TickRepair("skip", "the run didn't fail")
    if state == RunState.SUCCEEDED and not selection.names:
        return TickRepair("skip", "the run succeeded")
    if repair.selected == "missing" and (state, version) == (RunState.SUCCEEDED, repair.version):
        values: dict[str, Any] = msgspec.json.decode(params)
        is_covered = set(selection.names) <= set(Selection.parse(earlier or "").names)
        if is_covered and values | msgspec.json.decode(repair.params) == values:
            reason = f"already repaired with version {version}"
            if not (repair.dependents and db.one(_CANCELLED_DEPENDENT, (source, tick))):
                return TickRepair("skip", reason)
            reason += ", but the rerun of a dependent was cancelled"
            return TickRepair("repair", reason, source, selection)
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


def _held_by_followed(db: Database, schedule: str, tick: int) -> TickRepair | None:
    """A follower has no wait that would keep it from data which is only half repaired."""
    for used, first, last in db.query(_FOLLOWED, (workflow_of(schedule), tick, schedule)):
        for each in open_repairs(db, used, first, last):
            if each.state in FINAL_RUN:
                return TickRepair("stop", f"run {each.run} hasn't repaired its input")
            return TickRepair("wait", f"run {each.run} has to repair its input first")
    return None


def _held_by(
    db: Database, repair: Repair, upstream: str, tick: int, is_started: bool
) -> TickRepair | None:
    """Returns None once a run, or a tick of a backfill, has been repaired. `is_started` is True if
    a task or an event has started the dependent run."""
    waits = TickRepair("wait", f"{upstream} has to repair its input first")
    run, state = upstream, None
    if upstream.startswith(BACKFILL_PREFIX):
        run, state, whole, again, following = db.one(
            "SELECT t.run, t.state, b.state, b.again, b.next_tick FROM backfill b"
            " LEFT JOIN backfill_tick t ON t.backfill = b.id AND t.tick = ? WHERE b.id = ?",
            (tick, upstream),
        ) or ("", None, CANCELLED, None, tick)
        is_retrying = again is not None
        if upstream == repair.id or repair.selected == "outdated":
            # These backfills wait for each other in turns, so none can wait for another's end.
            if state is None and (following is None or tick < following):
                return None
            is_retrying = again is not None and again <= tick
            # Users follow the first backfill, which would otherwise stay RUNNING for good.
            if state is None and upstream != repair.cause and db.one(_GAVE_UP, (upstream,)):
                return TickRepair("stop", f"{upstream} has failed too often to repair its input")
        if whole in (RUNNING, PAUSED) and state != SUCCEEDED and (state is None or is_retrying):
            return waits
        if is_started and state is None and whole != CANCELLED:
            return TickRepair("skip", f"{upstream} didn't rerun the run that started it")
    # If the repair failed, a user may have continued it in another run.
    states = dict(
        db.query(
            "WITH RECURSIVE later (id) AS"
            " (SELECT ?1 UNION SELECT run FROM rerun JOIN later ON source = id)"
            " SELECT id, state FROM later CROSS JOIN run USING (id)"
            " WHERE id = ?1 OR created >= (SELECT ended FROM run WHERE id = ?1)",
            (run,),
        )
    )
    if state == SUCCEEDED or RunState.SUCCEEDED in states.values():
        since = db.value("SELECT created FROM backfill WHERE id = ?", (repair.id,))
        workflow = workflow_of(repair.schedule)
        if is_started and any(has_started(db, each, workflow, since) for each in states):
            return TickRepair("skip", f"the repair has started {workflow} again")
        return None
    if set(states.values()).difference(FINAL_RUN):
        return waits
    return TickRepair("stop", f"{upstream} hasn't repaired its input")
