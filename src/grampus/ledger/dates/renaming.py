"""Applies `renamed_from`: moves a workflow's dates to its new name, and deletes the old one."""

from __future__ import annotations

from grampus.domain.schedules.schedule_names import name_range
from grampus.ledger.apply_versions import UNSTARTED_RUNS_VERSION
from grampus.ledger.commands import Refusal
from grampus.ledger.dates.moved_rows import hand_over_pins, move_dates
from grampus.ledger.dates.pruning import count_dates, pruned_by, set_note
from grampus.ledger.runs.apply.rows import schedule_rows
from grampus.ledger.runs.apply.rows.event_rows import move_groups, move_starts, recount
from grampus.ledger.runs.apply.rows.pause_rows import Pause, longest_pause, read_pause, set_end
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.schedules import gains_ticks
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    DeleteWorkflow,
    PauseWorkflow,
    unpack_definition,
)
from grampus.ledger.runs.former_names import with_workflow
from grampus.ledger.runs.graph_cache import read_definition
from grampus.ledger.succeeded_ticks import success_rows
from grampus.ledger.succeeded_ticks.apply import last_deletion

_SCHEDULES = """
SELECT workflow, paused, paused_by, coalesce(since, next_tick - 1) FROM schedule
WHERE workflow = ? OR workflow > ? AND workflow < ? ORDER BY workflow
"""
#: A pause that pruning has set isn't the user's.
_IS_PAUSED = """
SELECT w.paused AND NOT coalesce(m.paused, 0) FROM workflow w
LEFT JOIN source_member m ON m.workflow = w.name WHERE w.name = ?
"""


def find_old_name(tx: RunTransaction, command: object) -> str:
    """Returns its `renamed_from`, or "". That counts only once, so it can stay in the file when
    the old name is used again."""
    if not isinstance(command, ApplyWorkflow2) or command.needs > tx.version:
        return ""
    content, new = unpack_definition(command.packed), command.name
    if b'"renamed_from"' not in content:
        return ""
    old, version = read_definition(content).renamed_from, live_version(tx, new)
    if version and tx.definition(new, version).renamed_from == old:
        return ""
    is_done = tx.db.one("SELECT 1 FROM former_name WHERE name = ? AND heir = ?", (old, new))
    return "" if is_done else old


def live_version(tx: RunTransaction, name: str) -> int:
    sql = "SELECT version FROM workflow WHERE name = ? AND deleted = 0"
    return tx.db.value(sql, (name,)) or 0


def apply_renamed(tx: RunTransaction, command: ApplyWorkflow2) -> object:
    old, new = find_old_name(tx, command), command.name
    if old and (obstacle := find_obstacle(tx, old)):
        return Refusal("conflict", obstacle)
    is_new = bool(old) and not live_version(tx, new)
    answer = tx.handle(ApplyWorkflow2, command)
    if not old or isinstance(answer, Refusal):
        return answer
    if live_version(tx, old) or pruned_by(tx, old) is not None:
        rename(tx, command.at, old, new, is_new=is_new)
    else:
        set_note(tx, new, f"`renamed_from` moves no dates, because there is no workflow {old}")
    return answer


def find_obstacle(tx: RunTransaction, old: str) -> str:
    """Started runs go on, but nothing can start under a name that is gone."""
    db, key, text = tx.db, (old,), f"{old} can't be renamed"
    if db.value("SELECT has_endpoint AND NOT deleted FROM workflow WHERE name = ?", key):
        return f"{text}, because it is a service"
    if id := db.value("SELECT min(id) FROM backfill WHERE workflow = ? AND ended IS NULL", key):
        return f"{text} during a backfill. Let it finish, or run: grampus backfill cancel {id}"
    if id := db.value("SELECT min(id) FROM run WHERE workflow = ? AND state = 'QUEUED'", key):
        text += f" while it has queued runs, such as {id}. Let them start, or cancel them"
        if tx.version >= UNSTARTED_RUNS_VERSION:
            text += f" with `grampus run cancel --workflow {old} --state QUEUED`"
        return text
    return ""


def rename(tx: RunTransaction, at: int, old: str, new: str, *, is_new: bool) -> None:
    """Call it once `new` is published. Unless it `is_new`, it keeps its own pauses and ticks."""
    moved = [count_dates(tx, old) or "no dates"]
    if tx.db.value("SELECT has_failed FROM newest_date WHERE workflow = ?", (old,)):
        moved.append("its failure")
    if tx.db.one("SELECT 1 FROM run WHERE workflow = ? AND state = 'RUNNING'", (old,)):
        moved.append("its active runs")
    if is_new:
        is_paused = tx.db.value(_IS_PAUSED, (old,))
        if _continue_schedules(tx, at, old, new) or is_paused:
            moved.append("its pause")
        if is_paused:
            tx.apply(PauseWorkflow(at, new, paused=True))
            set_end(tx, at, "workflow", new, read_pause(tx, "workflow", old) or Pause())
    move_dates(tx, at, old, new)
    hand_over_pins(tx, old, new, is_new=is_new)
    _record_name(tx, old, new)
    tx.apply(DeleteWorkflow(at, old))
    set_note(tx, new, f"takes over from {old}: {', '.join(moved)}")


def _continue_schedules(tx: RunTransaction, at: int, old: str, new: str) -> bool:
    """Whatever is due starts once, under the new name. Returns True if a schedule stays paused."""
    db, has_pause = tx.db, False
    before = {name: state for name, *state in db.query(_SCHEDULES, name_range(old))}
    pausers = [by for paused, by, _ in before.values() if paused]
    for name, *_ in db.query(_SCHEDULES, name_range(new)):
        former = with_workflow(name, old)
        if gains_ticks(tx, former, tx.definition(new, live_version(tx, new)), name):
            continue
        if former in before:
            paused, by, since = before[former]
            _take_unprocessed(tx, former, name)
        elif pausers and len(pausers) == len(before):
            paused, by, since = True, pausers[0], None
        else:
            continue
        schedule_rows.continue_with(db, paused, by, at if since is None else since, name)
        pause = longest_pause(tx, [former] if former in before else list(before))
        set_end(tx, at, "schedule", name, pause)
        has_pause |= bool(paused)
    return has_pause


def _take_unprocessed(tx: RunTransaction, former: str, schedule: str) -> None:
    db = tx.db
    schedule_rows.clear_next_tick(db, former)
    if (seen := db.value("SELECT seen FROM follower WHERE schedule = ?", (former,))) is not None:
        rows = [(seen, schedule), (tx.batch.revision, former)]
        schedule_rows.set_seen(db, rows)
    move_starts(db, former, schedule)
    move_groups(db, schedule, former)
    schedule_rows.move_kept_ticks(db, schedule, former)
    recount(tx, former)
    recount(tx, schedule)


def _record_name(tx: RunTransaction, old: str, new: str) -> None:
    db = tx.db
    db.execute("UPDATE former_name SET heir = ? WHERE heir = ?", (new, old))
    db.execute(
        "INSERT INTO former_name SELECT name, version, ?, ? FROM workflow WHERE name = ?",
        (last_deletion(db, old)[0], new, old),
    )
    # A workflow that returns to its name can rerun the runs that it had then.
    after = db.value(
        "DELETE FROM former_name WHERE name = ?1 AND heir = ?1 AND version = ?2 RETURNING after",
        (new, last_deletion(db, new)[0]),
    )
    if after is not None:
        success_rows.restore_deletion(db, after, new)
