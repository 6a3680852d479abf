"""Handlers that start and control backfills, and create the runs of their ticks.

The runs of a backfill count for `max_active_runs`, but not as overlapping (`runs.apply.overlap`). A
backfill starts no run while another run is queued (`waits`).
"""

from __future__ import annotations

from grampus.domain.reruns.plan import with_backfill_options
from grampus.domain.run import RunState
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.ledger.access import author_rows
from grampus.ledger.backfills.commands import (
    FireBackfill,
    StartBackfill,
    StartRepair,
    StartReverseBackfill,
    SteerBackfill,
)
from grampus.ledger.backfills.repair_rows import forget_failures, open_runs
from grampus.ledger.backfills.repairs import (
    decide_tick,
    find_source,
    read_repair,
)
from grampus.ledger.backfills.rows import (
    CANCELLED,
    FAILED,
    OPEN,
    PAUSED,
    REPAIR,
    RUNNING,
    SUCCEEDED,
    BackfillRow,
    announce,
    is_reverse,
    next_to_repeat,
    read_backfill,
    set_tick,
    settle,
)
from grampus.ledger.backfills.selection import is_wanted
from grampus.ledger.backfills.ticks import repaired_by, tick_results
from grampus.ledger.backfills.waits import why_waits
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.control import retry_run
from grampus.ledger.runs.apply.held_versions import why_held
from grampus.ledger.runs.apply.reruns.starting import prepare_rerun
from grampus.ledger.runs.apply.rows import run_rows
from grampus.ledger.runs.apply.runs import Part, cancel_run, create_run, find_free_id
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.trials import is_trial
from grampus.ledger.runs.commands import CancelRun, RetryRun, SubmitRun
from grampus.ledger.runs.replacements import newest_repair
from grampus.ledger.tick_windows.dated import covered_among

#: Maximum number of planned ticks of a backfill, and of backfills that have not finished.
MAX_TICKS, MAX_UNFINISHED = 100_000, 100
#: Maximum number of active runs of a backfill.
MAX_PARALLEL = 100
PRIORITY = -100
#: Lower than any tick.
_FIRST = -(2**62)


def answer_without_start(
    tx: RunTransaction, command: StartBackfill, others: int = 0
) -> tuple[str, bool] | Refusal | None:
    """Returns the answer to a repeated or refused command, or None if it would start a backfill.
    `others` is the number of backfills that start along with it."""
    db, id = tx.db, command.backfill
    if db.one("SELECT 1 FROM backfill WHERE id = ?", (id,)) is not None:
        return id, False
    if (refusal := _check_start(tx, command, others)) is not None:
        return refusal
    for other, *wanted in db.query(
        "SELECT id, version, params, selected, first, last FROM backfill WHERE workflow = ?"
        " AND schedule = ? AND ended IS NULL AND first <= ? AND last >= ?"
        " AND selected != ? ORDER BY seq",
        (command.workflow, command.schedule, command.last, command.first, REPAIR),
    ):
        asked = [command.version, command.params, command.selected, command.first, command.last]
        if wanted == asked and _has_same_options(tx, other, command):
            return other, False
        return Refusal(
            "conflict",
            f"{other} is not finished and has ticks of the same time: wait for its end, or cancel"
            f" it: grampus backfill cancel {other}",
        )
    return None


def _asks_reverse(command: StartBackfill) -> bool:
    if isinstance(command, StartRepair):
        return command.reverse
    return isinstance(command, StartReverseBackfill)


def _has_same_options(tx: RunTransaction, other: str, command: StartBackfill) -> bool:
    if is_reverse(tx, other) != _asks_reverse(command):
        return False
    if not isinstance(command, StartRepair):
        return read_repair(tx.db, other) is None
    sql = "SELECT tasks, without_run, dependents FROM backfill WHERE id = ? AND cause = ''"
    return bool(
        tx.db.one(sql, (other,)) == (command.tasks, command.without_run, command.dependents)
    )


def start_backfill(tx: RunTransaction, command: StartBackfill) -> tuple[str, bool] | Refusal:
    if (answer := answer_without_start(tx, command)) is not None:
        return answer
    insert_backfill(tx, command)
    return command.backfill, True


def insert_backfill(tx: RunTransaction, command: StartBackfill) -> None:
    """Starts a backfill that `answer_without_start` has checked."""
    db, id = tx.db, command.backfill
    seq = tx.next_revision()
    db.execute(
        "INSERT INTO backfill (id, seq, schedule, workflow, version, params, selected, first, last,"
        " ticks, max_parallel, max_failed, state, next_tick, author, created)"
        " VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, 'RUNNING', ?, ?, ?)",
        (
            id, seq, command.schedule, command.workflow, command.version, command.params,
            command.selected, command.first, command.last, command.ticks, command.max_parallel,
            command.max_failed, command.first, command.by, command.at,
        ),
    )  # fmt: skip
    if isinstance(command, StartRepair):
        db.execute(
            "UPDATE backfill SET tasks = ?, without_run = ?, dependents = ? WHERE id = ?",
            (command.tasks, command.without_run, int(command.dependents), id),
        )
    if _asks_reverse(command):
        db.execute("UPDATE backfill SET reverse = 1, next_tick = last WHERE id = ?", (id,))
    settle(tx, command.at, id)


def _check_start(tx: RunTransaction, command: StartBackfill, others: int) -> Refusal | None:
    name = command.workflow
    there = tx.db.one("SELECT 1 FROM workflow WHERE name = ? AND deleted = 0", (name,))
    if (
        there is None
        or tx.find_graph(name, command.version) is None
        or is_trial(tx, name, command.version)
    ):
        return Refusal("not-found", f"there is no workflow {name} of version {command.version}")
    if held := why_held(tx, tx.graph(name, command.version)):
        return Refusal("conflict", held)
    unfinished = tx.db.value("SELECT count(*) FROM backfill WHERE ended IS NULL")
    if unfinished + others >= MAX_UNFINISHED:
        return Refusal("too-many", f"{unfinished} backfills are not finished: cancel some")
    return None


def steer_backfill(tx: RunTransaction, command: SteerBackfill) -> str | Refusal:
    row = read_backfill(tx, command.backfill)
    if row is None:
        return Refusal("not-found", f"there is no backfill {command.backfill}")
    if command.action == "retry":
        return _retry(tx, command, row)
    if command.action == "cancel" and row.state == CANCELLED:
        return CANCELLED
    if row.ended is not None:
        return Refusal("conflict", f"{row.id} is {row.state} already")
    if command.action == "cancel":
        _set_state(tx, row, CANCELLED, command.by, ended=command.at)
        _cancel_runs(tx, command, row)
        state = CANCELLED
    elif command.action == "pause":
        state = PAUSED
        if row.state != PAUSED:
            _set_state(tx, row, PAUSED, command.by)
    else:
        state = RUNNING
        _set_state(tx, row, RUNNING, "")
    announce(tx, command.at, row, state)
    return state


def _set_state(
    tx: RunTransaction, row: BackfillRow, state: str, by: str, ended: int | None = None
) -> None:
    """Sets the state that a user requests, and resets the number of failures to 0."""
    tx.db.execute(
        "UPDATE backfill SET state = ?, changed_by = ?, ended = ?, failures = 0 WHERE id = ?",
        (state, by, ended, row.id),
    )


def _cancel_runs(tx: RunTransaction, command: SteerBackfill, row: BackfillRow) -> None:
    """Cancels the runs that have not ended. These are at most MAX_PARALLEL, and those that users
    retried."""
    sql = "SELECT run FROM backfill_tick WHERE backfill = ? AND state = ? ORDER BY tick"
    runs = [run for (run,) in tx.db.query(sql, (row.id, OPEN))]
    for run in open_runs(tx.db, row.id) if row.selected == REPAIR else runs:
        cancel_run(tx, CancelRun(command.at, run, f"{command.by} with {row.id}"))


def _retry(tx: RunTransaction, command: SteerBackfill, row: BackfillRow) -> str | Refusal:
    """Runs the ticks again that have not succeeded, before the remaining ticks."""
    if row.state == CANCELLED:
        text = f"{row.id} was cancelled: start a new one, which leaves out what has succeeded"
        return Refusal("conflict", text)
    if tx.db.value("SELECT deleted FROM workflow WHERE name = ?", (row.workflow,)):
        return Refusal("conflict", f"workflow {row.workflow} was deleted: apply it first")
    if row.selected == REPAIR:
        return _retry_repair(tx, command, row)
    until = row.last if row.next_tick is None else row.next_tick - 1
    again = next_to_repeat(tx, row.id, -_FIRST if is_reverse(tx, row.id) else _FIRST, until)
    if again is None:
        return Refusal("conflict", f"every run of {row.id} that has ended succeeded")
    _set_state(tx, row, RUNNING, "")
    tx.db.execute(
        "UPDATE backfill SET again = ?, again_until = ? WHERE id = ?", (again, until, row.id)
    )
    if tx.actor is not None and (tx.actor.user or tx.actor.run):
        # The leader retries the runs later, but approvals need to know who has asked for it.
        author_rows.add_retry_authors(
            tx.db, tx.actor.who, tx.actor.user, tx.actor.run, row.id, FAILED, CANCELLED
        )
    announce(tx, command.at, row, RUNNING)
    return RUNNING


def _retry_repair(tx: RunTransaction, command: SteerBackfill, row: BackfillRow) -> str | Refusal:
    if not row.failed and not row.cancelled:
        return Refusal("conflict", f"every run of {row.id} that has ended succeeded")
    forget_failures(tx.db, row.id)
    _set_state(tx, row, RUNNING, "")
    announce(tx, command.at, row, RUNNING)
    return RUNNING


def fire_backfill(tx: RunTransaction, command: FireBackfill) -> str | Refusal:
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    row = read_backfill(tx, command.backfill)
    if row is None or row.state != RUNNING:
        return Refusal("conflict", f"{command.backfill} is not running")
    if command.position != (row.again if command.again else row.next_tick):
        return Refusal("conflict", f"the next tick of {row.id} is another")
    answer, passed = "passed", command.passed
    if command.tick is not None:
        waits = why_waits(
            tx.db, tx.find_graph, row.workflow, row.id, command.tick, row.open, row.max_parallel
        )
        if waits:
            return Refusal("not-due", waits)
        answer = _run_again(tx, command, row) if command.again else _run(tx, command, row)
        passed += int(answer == "passed" and not command.again)
    if command.again:
        assert row.again_until is not None
        following = next_to_repeat(tx, row.id, command.position, row.again_until)
        tx.db.execute("UPDATE backfill SET again = ? WHERE id = ?", (following, row.id))
    else:
        tx.db.execute(
            "UPDATE backfill SET next_tick = ?, passed = passed + ? WHERE id = ?",
            (command.following, passed, row.id),
        )
    # A new run is counted only after this command, and that settles the backfill. If this command
    # settled it, the backfill would seem to have ended with its last tick.
    if answer != "run":
        settle(tx, command.at, row.id)
    return answer


def _run(tx: RunTransaction, command: FireBackfill, row: BackfillRow) -> str:
    """Creates the run of a tick, unless the tick got one after the leader made the command."""
    tick = command.tick
    assert tick is not None
    if _is_covered(tx, row, tick):
        return "passed"
    if (repair := read_repair(tx.db, row.id)) is not None:
        is_skipped = decide_tick(tx.db, repair, tick).action == "skip"
        return "passed" if is_skipped else _create(tx, command, row, tick)
    result = tick_results(tx.db, row.schedule, tick, tick).get(tick, 0)
    return _create(tx, command, row, tick) if is_wanted(row.selected, result) else "passed"


def _run_again(tx: RunTransaction, command: FireBackfill, row: BackfillRow) -> str:
    """Starts a new round of the run of a tick if the run failed. A cancelled or deleted run cannot
    have a new round, so a new run replaces it."""
    tick = command.tick
    assert tick is not None
    run, state = tx.db.one(
        "SELECT run, state FROM backfill_tick WHERE backfill = ? AND tick = ?", (row.id, tick)
    )
    if state not in (FAILED, CANCELLED):
        return "passed"  # a user has retried the run
    if _is_covered(tx, row, tick):
        set_tick(tx, row.id, tick, run, SUCCEEDED)
        return "passed"
    if other := _successor(tx, row, tick, run):
        # Running the backfill's older version would overwrite that run's results.
        set_tick(tx, row.id, tick, other, SUCCEEDED)
        return "passed"
    if row.selected == "outdated" and _is_current(tx, row, tick):
        set_tick(tx, row.id, tick, find_source(tx.db, row.schedule, tick) or "", SUCCEEDED)
        return "passed"
    if (repair := newest_repair(tx.db, run)) is not None:
        # Running the older code would undo the repair, even one that hasn't succeeded yet.
        if repair[1] == SUCCEEDED:
            set_tick(tx, row.id, tick, repair[0], SUCCEEDED)
        return "passed"
    there = tx.db.value("SELECT state FROM run WHERE id = ?", (run,))
    if there == RunState.FAILED:
        answer = retry_run(tx, RetryRun(command.at, run, "", row.id))
        if not isinstance(answer, Refusal):
            return "run"
    return _create(tx, command, row, tick, replaced=run)


def _is_covered(tx: RunTransaction, row: BackfillRow, tick: int) -> bool:
    return bool(covered_among(tx.db, tx.find_graph, row.schedule, [tick]))


def _is_current(tx: RunTransaction, row: BackfillRow, tick: int) -> bool:
    repair = read_repair(tx.db, row.id)
    return repair is not None and decide_tick(tx.db, repair, tick).action == "skip"


def _successor(tx: RunTransaction, row: BackfillRow, tick: int, run: str) -> str | None:
    """Returns a run that has succeeded in the place of `run`, or None."""
    if read_repair(tx.db, row.id) is None:
        return repaired_by(tx.db, row.id, tick)
    later: str | None = tx.db.value(
        "SELECT id FROM run WHERE id = ? AND state = 'SUCCEEDED'"
        " AND seq > (SELECT seq FROM run WHERE id = ?)",
        (find_source(tx.db, row.schedule, tick), run),
    )
    return later


def _plan_repair(tx: RunTransaction, row: BackfillRow, submit: SubmitRun) -> Part | Refusal | None:
    """Returns None if the whole workflow runs."""
    if (repair := read_repair(tx.db, row.id)) is None:
        return None
    if repair.selected != "outdated":
        repair = repair._replace(selected="all")  # It was selected, perhaps before a retry.
    found = decide_tick(tx.db, repair, submit.tick)
    if found.action != "repair":
        return None if found.action == "whole" else Refusal("conflict", found.reason)
    graph = tx.graph(row.workflow, row.version)
    return prepare_rerun(
        tx, submit.at, submit.run, found.source, graph, found.selection, submit.params
    )


def _create(
    tx: RunTransaction, command: FireBackfill, row: BackfillRow, tick: int, replaced: str = ""
) -> str:
    request = f"backfill:{row.id}:{tick}"
    if command.params is None:
        set_tick(tx, row.id, tick, "", FAILED, reason=command.reason)
        return "failed"
    run = find_free_id(tx, command.run, request)
    if tx.db.one("SELECT 1 FROM run WHERE id = ?", (run,)) is not None:
        reason = f"run {run} exists, and was made by another request"
        set_tick(tx, row.id, tick, "", FAILED, reason=reason)
        return "failed"
    submit = SubmitRun(
        command.at, run, row.workflow, row.version, command.params, request, PRIORITY, tick
    )
    graph = tx.graph(row.workflow, row.version)
    part = _plan_repair(tx, row, submit)
    if isinstance(part, Refusal):
        reason = storable_reason(with_backfill_options(part.reason))
        set_tick(tx, row.id, tick, "", FAILED, reason=reason)
        return "failed"
    create_run(
        tx, submit, graph, "", planned=True, schedule=row.schedule, backfill=row.id, part=part
    )
    if part is not None:
        run_rows.copy_window(tx.db, run, part.source)
    if replaced:
        author_rows.copy_authors(tx.db, run, replaced)
    return "run"
