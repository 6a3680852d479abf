"""Handlers for the commands about links."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.schedules.schedule_names import is_named, workflow_of
from grampus.ledger.airflow.commands import DeclareEnding
from grampus.ledger.datasets.turns import queue_after_period
from grampus.ledger.links.commands import (
    AcceptDates,
    CloseLink,
    CloseLinks,
    EarlierLink,
    FillLinks,
    FoundLink,
    LinkWait,
)
from grampus.ledger.runs.apply.rows import link_rows
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.former_names import present_name
from grampus.ledger.succeeded_ticks import success_rows
from grampus.ledger.succeeded_ticks.apply import ask_for_task, last_deletion
from grampus.ledger.succeeded_ticks.run_links import UNSEEN, find_top, head_of
from grampus.ledger.succeeded_ticks.tick_links import EARLIER, IN_DOUBT, keep_links_of_run, names_of

_NEWEST_SUCCESS = """
SELECT r.id FROM run_tick t CROSS JOIN run r ON r.id = t.run
WHERE t.workflow = ? AND t.tick = ? AND t.schedule = ? AND r.state = 'SUCCEEDED' AND r.version > ?
ORDER BY r.ended DESC, r.seq DESC LIMIT 1
"""
_RERUNS = """
SELECT id, workflow, version, started FROM rerun CROSS JOIN run ON id = rerun.run WHERE source = ?
ORDER BY seq
"""
_LACKING = "SELECT via FROM run_link WHERE run = ? EXCEPT SELECT via FROM run_link WHERE run = ?"
_HAS_PASSED = "SELECT 1 FROM task_run WHERE run = ? AND idx = ? AND state = 'SUCCEEDED'"
_WAS_THERE = "SELECT 1 FROM data WHERE name = ? AND tick = ? AND revision < ?"


def _find_holder(tx: RunTransaction, link: FoundLink) -> tuple[str, str] | None:
    if (row := read_run(tx, link.run)) is None:
        return None
    task = "" if link.index is None else tx.graph(row.workflow, row.version).label(link.index)
    return find_top(tx.db, tx.graph, link.run, task)


def _add(tx: RunTransaction, at: int, link: FoundLink, seen: int, *, replaces: bool) -> None:
    if (top := _find_holder(tx, link)) is None:
        return
    if top[0] != link.run:
        # A sub-run may be retried alone. Then its parent still has the old result.
        replaces &= tx.db.value("SELECT ended FROM run WHERE id = ?", (top[0],)) is None
    # A new schedule may have changed the tick that it waits for.
    link_rows.delete_seen(tx.db, *top, UNSEEN)
    tx.db.execute(
        f"INSERT OR {'REPLACE' if replaces else 'IGNORE'} INTO run_link"
        " VALUES (?, ?, ?, ?, ?, ?, '')",
        (*top, link.used, link.first, link.last, seen),
    )
    workflow, _, awaited = link.used.partition("/")
    if awaited:
        ask_for_task(tx, at, workflow, awaited)  # Only running code knows what a sensor reads.


def link_wait(tx: RunTransaction, command: LinkWait) -> None:
    link = replace(command.link, used=present_name(tx.db, command.link.used))
    sql = "SELECT 1 FROM work WHERE run = ? AND idx = ? AND opened = ? AND kind = 'wait'"
    if tx.db.one(sql, (link.run, link.index, command.opened)):
        seen = tx.batch.revision if command.is_over else UNSEEN
        _add(tx, command.at, link, seen, replaces=True)
        if command.warning:
            add_warning(tx, link.run, command.warning, index=link.index, counts=False)


def link_inputs(tx: RunTransaction, command: DeclareEnding) -> None:
    """Records what a task of Airflow has read from other runs. Each element has its own links,
    because it can run again without the others."""
    if not command.ending.inputs:
        return
    row = read_run(tx, command.run)
    assert row is not None
    graph = tx.graph(row.workflow, row.version)
    index = graph.find(command.task)
    assert index is not None
    step = graph.task(index).airflow
    is_sensor = step is not None and step.is_sensor
    sql = "SELECT token FROM attempt WHERE run = ? AND task = ? AND attempt = ?"
    began = tx.db.value(sql, (row.id, index, command.attempt))  # The token is a revision.
    for each in command.ending.inputs:
        used = f"{each.workflow}/{each.task}" if each.task else each.workflow
        # A sensor's last look counts. Other operators may have read at once what was there.
        was_there = not is_sensor and tx.db.one(_WAS_THERE, (used, each.tick, began))
        link = FoundLink(row.id, index, used, each.tick, each.tick)
        _add(tx, command.at, link, began if was_there else tx.batch.revision, replaces=True)


def close_link(tx: RunTransaction, command: CloseLink) -> None:
    link_rows.close_all(tx.db, command.first, command.last, command.run)
    _keep_if_newest(tx, command.run)
    queue_after_period(tx, command.at, command.run)


def close_links(tx: RunTransaction, command: CloseLinks) -> None:
    link_rows.close_links(
        tx.db, [(*ticks, command.run, name) for name, ticks in command.others.items()]
    )
    close_link(tx, command)


def _keep_if_newest(tx: RunTransaction, run: str) -> None:
    """Gives a tick the links of a run that has succeeded already, unless a later one has too."""
    key = tx.db.one("SELECT workflow, tick, schedule FROM run_tick WHERE run = ?", (run,))
    if key and tx.db.value(_NEWEST_SUCCESS, (*key, last_deletion(tx.db, key[0])[0])) == run:
        keep_links_of_run(tx, run, key[2] or key[0], key[1])


def fill_links(tx: RunTransaction, command: FillLinks) -> Refusal | None:
    db = tx.db
    if db.value("SELECT below FROM unlinked") != command.below:
        return Refusal("conflict", "these runs have their links already")
    for each in command.links:
        _add_earlier(tx, command.at, each)
    for (run,) in db.query(
        "SELECT id FROM run WHERE seq >= ? AND seq < ?"
        " AND EXISTS (SELECT 1 FROM run_link WHERE run = id) ORDER BY seq",
        (command.reached, command.below),
    ):
        _keep_if_newest(tx, run)
        _pass_to_reruns(tx, run)
    db.execute("UPDATE unlinked SET below = ?", (command.reached,))
    db.execute("DELETE FROM unlinked WHERE below = 0")
    return None


def _add_earlier(tx: RunTransaction, at: int, earlier: EarlierLink) -> None:
    db, link = tx.db, earlier.link
    _add(tx, at, link, EARLIER if earlier.changed is None else 0, replaces=False)
    if earlier.changed is not None:
        success_rows.set_first_stamp(db, EARLIER, link.used, earlier.changed)
    if not earlier.is_known and (top := _find_holder(tx, link)):
        success_rows.lower_stamp_of_run(db, IN_DOUBT, EARLIER, top[0])


def _pass_to_reruns(tx: RunTransaction, run: str) -> None:
    """A rerun may have reused a wait before its source had a link for it."""
    db, sources = tx.db, [run]
    while sources:
        source = sources.pop()
        for rerun, workflow, version, started in db.query(_RERUNS, (source,)):
            index = tx.graph(workflow, version).index
            reused = [
                (rerun, source, via)
                for (via,) in db.query(_LACKING, (source, rerun))
                if started is None or db.one(_HAS_PASSED, (rerun, index.get(head_of(via))))
            ]
            if reused:
                link_rows.copy_links_of_waits(db, reused)
                _keep_if_newest(tx, rerun)
                sources.append(rerun)


def accept_dates(tx: RunTransaction, command: AcceptDates) -> None:
    db, schedule, workflow = tx.db, command.name, workflow_of(command.name)
    rows = [(command.revision, schedule, tick) for tick in command.ticks]
    link_rows.accept_stale(db, rows)
    # Otherwise a rerun that reuses the wait would make the tick outdated again.
    named = schedule if is_named(schedule) else ""
    link_rows.mark_seen(db, [(command.revision, workflow, tick, named) for tick in command.ticks])
    for name in names_of(tx.db, workflow):
        link_rows.overrule(db, [(name, tick, schedule, used) for tick, used in command.overruled])
