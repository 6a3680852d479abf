"""Refuses to run a date whose window a later one loads with `tick.covered`, which would load its
rows twice."""

from __future__ import annotations

from datetime import datetime, timedelta

from grampus.domain.schedules.schedule_names import schedules_of, workflow_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal, RetryRun, SubmitRun
from grampus.ledger.runs.flow_commands import SubmitPart
from grampus.ledger.runs.tick_uses import read_tick_use
from grampus.ledger.tick_windows.dated import covered_by
from grampus.ledger.tick_windows.rows import covered_before

_DATE_OF_RUN = """
SELECT c.schedule, r.tick, r.workflow, r.version
FROM run_coverage c CROSS JOIN run r ON r.id = c.run WHERE c.run = ? AND c.schedule != ''
"""
_LATER_RUNS = """
SELECT r.id, r.tick, r.version, c.covered FROM run r CROSS JOIN run_coverage c ON c.run = r.id
WHERE r.workflow = ? AND r.state IN ('QUEUED', 'RUNNING', 'PAUSED') AND c.schedule = ?
AND r.tick > ? ORDER BY r.tick
"""


def _why_covered(tx: RunTransaction, schedule: str, tick: int, graph_uses_covered: bool) -> str:
    """Returns why a date can't run, or "". `graph_uses_covered` is about the version that would."""
    db, workflow = tx.db, workflow_of(schedule)
    later = covered_by(db, schedule, tick)
    if later is None and not graph_uses_covered:
        return ""
    what = f"{schedule} of {_utc(tick)}"
    if later is not None:
        if not (graph_uses_covered or read_tick_use(db, tx.find_graph, schedule).catches_up):
            return ""
        return (
            f"{what} is done, because the tick of {_utc(later)} has loaded its window with"
            " `tick.covered`. To load that time again, run the later tick:"
            f" grampus run start {workflow} --tick {_utc(later)}"
        )
    for run, later, version, covered in db.query(_LATER_RUNS, (workflow, schedule, tick)):
        since = covered_before(db, schedule, later) if covered is None else covered
        if since is not None and since < tick and tx.graph(workflow, version).uses_covered:
            return (
                f"{what} needs no run, because run {run} of {_utc(later)} is loading its"
                f" window with `tick.covered`. To follow it: grampus run wait {run}"
            )
    return ""


def refuse_new_run(tx: RunTransaction, command: SubmitRun) -> Refusal | None:
    graph = tx.find_graph(command.workflow, command.version)
    if graph is not None and graph.can_read_covered and command.tick != command.at:
        named = "" if tx.new_window is None else tx.new_window.schedule
        schedule = named if named in schedules_of(graph.workflow) else command.workflow
        why = _why_covered(tx, schedule, command.tick, graph.uses_covered)
        if why and not _exists(tx, command.run):
            return Refusal("conflict", why)
    return None


def refuse_retry(tx: RunTransaction, command: RetryRun | SubmitPart) -> Refusal | None:
    is_retry = isinstance(command, RetryRun)
    source = command.run if isinstance(command, RetryRun) else command.source
    if (row := tx.db.one(_DATE_OF_RUN, (source,))) is not None:
        schedule, tick, *definition = row
        why = _why_covered(tx, schedule, tick, tx.graph(*definition).uses_covered)
        if why and (is_retry or not _exists(tx, command.run)):
            return Refusal("conflict", why)
    return None


def _utc(ms: int) -> str:
    """`apply` knows no time zones, and must not fail for a year that Python can't express."""
    try:
        return f"{datetime(1970, 1, 1) + timedelta(milliseconds=ms):%Y-%m-%dT%H:%M:%SZ}"
    except OverflowError:
        return f"{ms} ms"


def _exists(tx: RunTransaction, run: str) -> bool:
    """A repeated request gets its first answer."""
    return tx.db.one("SELECT 1 FROM run WHERE id = ?", (run,)) is not None
