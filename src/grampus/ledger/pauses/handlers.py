"""Sets and ends pauses, by applying the same commands as a person's pause and resume.

Rule: each of those commands clears the end. So the newest decision counts, and an end never
outlasts its pause.
"""

from __future__ import annotations

from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.pauses.commands import EndPause, PauseProject, PauseUntil
from grampus.ledger.runs.apply.rows import schedule_rows
from grampus.ledger.runs.apply.rows.pause_rows import Kind, Pause, read_pause, set_end
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import PauseSchedule, PauseWorkflow, Refusal
from grampus.ledger.runs.dag_rows import NEVER_RESUMED
from grampus.ledger.runs.gone_rows import GONE, is_gone

_EXISTS = "SELECT 1 FROM schedule WHERE workflow = ?"


def pause_until(tx: RunTransaction, command: PauseUntil) -> object:
    kind, name = command.kind, command.name
    before = read_pause(tx, kind, name)
    if before and before.by == NEVER_RESUMED:
        text = f"the schedule of {name} began paused, so it waits until you resume it yourself"
        return Refusal("conflict", f"{text}: grampus schedule resume {name}")
    if before and before.until is None and not command.force:
        text = f"{kind} {name} is already paused{before.by and f' by {before.by}'}, without an end"
        return Refusal("conflict", f"{text}. To let it resume by itself, add --force")
    answer = _set_paused(tx, command.at, kind, name, command.by, paused=True)
    if not isinstance(answer, Refusal):
        set_end(tx, command.at, kind, name, Pause(command.until))
    return answer


def end_pause(tx: RunTransaction, command: EndPause) -> object:
    pause = read_pause(tx, command.kind, command.name)
    if pause is None or pause.until != command.until:
        return Refusal("conflict", f"the pause of {command.name} has changed")
    return _set_paused(tx, command.at, command.kind, command.name, "", paused=False)


def pause_project(tx: RunTransaction, command: PauseProject) -> object:
    at, until, others = command.at, command.until, []
    if not all(tx.db.one(_EXISTS, (name,)) for name in command.schedules):
        return Refusal("conflict", f"{command.project} has just been deployed again, so try again")
    for name in command.schedules:
        before = read_pause(tx, "schedule", name)
        if before is None or before.with_project or _is_taken_over(tx, before, command):
            _set_paused(tx, at, "schedule", name, command.by, paused=command.paused)
            if command.paused:
                set_end(tx, at, "schedule", name, Pause(until, with_project=True))
            continue
        others.append(name)
        if command.paused and before.until is not None and (until is None or until > before.until):
            set_end(tx, at, "schedule", name, Pause(until))
    return others


def _is_taken_over(tx: RunTransaction, pause: Pause, command: PauseProject) -> bool:
    """A workflow that returns to a paused project has to stay paused."""
    return command.paused and pause.by == GONE


def _set_paused(
    tx: RunTransaction, at: int, kind: Kind, name: str, by: str, *, paused: bool
) -> object:
    if kind == "workflow":
        return tx.apply(PauseWorkflow(at, name, paused))
    if not paused and _stays_paused(tx, name):
        schedule_rows.set_pauser(tx.db, GONE, name)
        paused, by = True, GONE
    return tx.apply(PauseSchedule(at, name, paused, by))


def _stays_paused(tx: RunTransaction, schedule: str) -> bool:
    """If its workflow is gone, only a person who names the schedule can resume it."""
    if read_pause(tx, "schedule", schedule) is None:
        return False
    return is_gone(tx.db, workflow_of(schedule))
