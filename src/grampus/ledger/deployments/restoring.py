"""What a rollback does differently from a deployment of the old files: services skip their
rollouts, what was pruned gets its pauses back, and what was adopted returns to its owner."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import astuple, replace

from grampus.domain.workflow import read_workflow
from grampus.ledger.deployments.history import EarlierMember, read_schedules
from grampus.ledger.models.rejections import Definitions, model_text, serve_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import (
    PauseSchedule,
    PauseWorkflow,
    Refusal,
    pack_definition,
    unpack_definition,
)
from grampus.ledger.services.commands import ApplyService, RestoreService, StopService
from grampus.ledger.services.models import fill_in_version
from grampus.ledger.services.withdrawn.targets import Rollback, keep_recording


def plan_service(
    tx: RunTransaction, command: ApplyService, earlier: EarlierMember
) -> tuple[ApplyService, list[str]]:
    """Returns the command that takes a service back, and notes for the user."""
    name, notes = command.name, []
    if earlier.unserved not in (0, earlier.version):
        notes.append(
            f"returns to revision {earlier.version}, because {earlier.unserved} never went live"
        )
    row = tx.db.one("SELECT version, live FROM service WHERE name = ?", (name,))
    if row is None:
        return command, notes
    version, live = row
    newest, old = tx.graph(name, version).workflow, read_workflow(unpack_definition(command.packed))
    if (wanted := keep_recording(old, newest)) is not old:
        command = replace(command, packed=pack_definition(wanted.content()))
        notes.append("`record` isn't rolled back: to change it, deploy the file")
    complete = fill_in_version(tx, wanted)
    if isinstance(complete, Refusal) or complete.content() == newest.content():
        return command, notes
    has_served = earlier.unserved != earlier.version
    if (action := serve_of(complete)) and model_text(action) != model_text(serve_of(old)):
        alias = f"{action.model}@{action.alias}"
        notes.append(f"{alias} has moved since. To move it back: grampus model rollback {alias}")
        has_served &= model_text(action) == model_text(Definitions.of(tx).serve(name, live))
    if not has_served:
        return command, [*notes, "this revision wasn't live, so it is rolled out like any update"]
    change = Rollback(version, newest, earlier.version, complete).change
    return RestoreService(*astuple(command), change=change), notes


def restore_pauses(
    tx: RunTransaction,
    at: int,
    name: str,
    earlier: EarlierMember,
    replaced: EarlierMember | None,
    by: str,
) -> Iterator[str]:
    """Yields notes. Whatever still existed in `replaced` keeps its state, because a person may have
    changed that since."""
    if replaced is None and earlier.is_stopped:
        tx.apply(StopService(at, name, by))
        yield "stopped, as it was before"
    if replaced is not None and replaced.is_stopped:
        if not tx.db.value("SELECT stopped FROM service WHERE name = ?", (name,)):
            yield "was stopped, and starts because it has changed"
    if replaced is None and earlier.is_paused:
        tx.apply(PauseWorkflow(at, name, paused=True))
        yield "paused, as it was before"
    for schedule, is_paused in read_schedules(tx.db, name).items():
        was_paused = earlier.schedules.get(schedule, is_paused)
        if replaced is not None and schedule in replaced.schedules:
            continue
        # A renamed schedule has inherited its pause from the one that it replaces.
        if was_paused != is_paused and (was_paused or replaced is None):
            tx.apply(PauseSchedule(at, schedule, was_paused, by))
            yield f"schedule {schedule} is {'paused' if was_paused else 'active'}, as it was before"


def give_back(tx: RunTransaction, name: str, owner: str) -> str:
    """Undoes an adoption, so that the adopter's next pruning leaves it alone. Returns a note."""
    if not owner:
        tx.db.execute("DELETE FROM source_member WHERE workflow = ?", (name,))
        return "leaves the project, because it was applied by hand"
    tx.db.execute("UPDATE source_member SET source = ? WHERE workflow = ?", (owner, name))
    return f"given back to {owner}"
