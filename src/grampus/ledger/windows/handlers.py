"""The handlers of the commands that store the windows of runs."""

from __future__ import annotations

from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.schedules.tick_use import Grain
from grampus.domain.schedules.window import Window
from grampus.ledger.backfills.commands import FireBackfill
from grampus.ledger.backfills.selection import LIVE
from grampus.ledger.backfills.ticks import tick_results
from grampus.ledger.commands import Refusal
from grampus.ledger.dates.commands import AcceptTicks
from grampus.ledger.following.commands import FireFollower
from grampus.ledger.runs.apply.rows import run_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import FireTick
from grampus.ledger.runs.date_commands import FireDate
from grampus.ledger.runs.events import RunSubmitted
from grampus.ledger.tick_windows import rows, succession
from grampus.ledger.windows.commands import (
    AcceptWindows,
    FireBackfillWindow,
    FireTickWindow,
    NoteTickRead,
    WithWindows,
)


def apply_with_windows(tx: RunTransaction, command: WithWindows) -> object:
    before = len(tx.batch.events)
    tx.new_window = next((each.window for each in command.windows if each.index is None), None)
    answer = tx.apply(command.command)
    tx.new_window = None
    windows = {(each.run, each.index): each.window for each in command.windows}
    for event in tx.batch.events[before:]:
        if not isinstance(event, RunSubmitted):
            continue
        key: tuple[str, int | None] = (event.run, None)
        if isinstance(event.owner, str):
            key = tx.db.one("SELECT owner, idx FROM origin WHERE run = ?", (event.run,))
        elif isinstance(command.command, FireFollower):
            key = (command.command.run, None)  # The run has another id if this one was taken.
        if (window := windows.get(key)) is not None:
            run_rows.add_window(tx.db, event.run, window.tz, window.start, window.schedule)
            run_rows.set_tick(tx.db, window.end, event.run)
    return answer


def fire_with_window(
    tx: RunTransaction, command: FireTickWindow | FireDate | FireBackfillWindow
) -> object:
    kind = FireTick if isinstance(command, FireTick) else FireBackfill
    return apply_in_window(tx, kind, command, command.window)


def apply_in_window(tx: RunTransaction, kind: type, command: object, window: Window) -> object:
    """Gives `window` to the run that the command creates for its tick."""
    before, tx.new_window = len(tx.batch.events), window
    answer = tx.handle(kind, command)
    tx.new_window = None
    for event in tx.batch.events[before:]:
        if isinstance(event, RunSubmitted) and event.tick == window.end:
            run_rows.add_window_if_missing(
                tx.db, event.run, window.tz, window.start, window.schedule
            )
    return answer


def accept_windows(tx: RunTransaction, command: AcceptWindows) -> object:
    answer = tx.handle(AcceptTicks, command)
    if isinstance(answer, Refusal) or not command.ticks:
        return answer
    db, name, workflow = tx.db, command.name, workflow_of(command.name)
    version = db.value("SELECT version FROM workflow WHERE name = ?", (workflow,))
    results = tick_results(db, name, command.ticks[0], command.ticks[-1])
    starts = zip(command.ticks, (command.start, *command.ticks), strict=False)
    idle = {tick: start for tick, start in starts if results.get(tick) != LIVE}
    rows.record_accepted(db, name, workflow, version, idle)
    return answer


def note_tick_read(tx: RunTransaction, command: NoteTickRead) -> None:
    succession.note_reader(
        tx.db, (command.session, command.n, int(Grain.EXACT), command.has_window)
    )
