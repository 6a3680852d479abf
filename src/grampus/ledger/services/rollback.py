"""Handlers for rollbacks of services and aliases, and for the end of a hold or a probation.

`withdrawn/` decides where a rollback leads, and which definitions would undo it.
"""

from __future__ import annotations

from grampus.domain.model import ModelReference
from grampus.ledger.models import alias_past, version_rows
from grampus.ledger.models import apply as models
from grampus.ledger.models.commands import RollBackModelAlias, SetModelAlias
from grampus.ledger.models.followed import (
    explain_unfollowed,
    read_counts_for,
    restore_counts_for,
)
from grampus.ledger.models.rejections import Definitions, find_rejection, serve_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal, pack_definition
from grampus.ledger.services import steps
from grampus.ledger.services.apply import check_replicas, not_found, start_update
from grampus.ledger.services.commands import ControlUpdate, EndProbation, RollBackService
from grampus.ledger.services.history import record_change
from grampus.ledger.services.models import fill_in_version, with_version
from grampus.ledger.services.preflight import is_in_preflight, needs_confirmation
from grampus.ledger.services.probation import end_probation
from grampus.ledger.services.withdrawn.holds import fingerprint
from grampus.ledger.services.withdrawn.marks import mark_skipped, release_files
from grampus.ledger.services.withdrawn.targets import (
    Follower,
    Rollback,
    find_alias_target,
    find_moved_alias,
    keep_recording,
    list_followers,
    plan_rollback,
)


def roll_back_service(tx: RunTransaction, command: RollBackService) -> tuple[int, bool] | Refusal:
    """Returns a service to an earlier version without steps. An alias that only this service
    follows goes back with it."""
    ledger, name, at = Definitions.of(tx), command.name, command.at
    rollback = plan_rollback(ledger, name)
    if isinstance(rollback, Refusal):
        return rollback
    replicas = tx.db.value("SELECT replicas FROM service WHERE name = ?", (name,))
    if refusal := check_replicas(tx, name, rollback.after, replicas):
        return refusal
    action, alias = serve_of(rollback.after), find_moved_alias(ledger, rollback)
    if action and action.version and alias:
        # An operator may do this, and the alias only returns to what the service has served.
        counts_for = read_counts_for(tx, action.model, alias)
        _move_alias(tx, SetModelAlias(at, action.model, alias, action.version, None, command.by))
        restore_counts_for(tx, action.model, alias, counts_for)
    return _roll_back(tx, at, rollback, command.by), True


def _roll_back(tx: RunTransaction, at: int, rollback: Rollback, by: str) -> int:
    """Starts the update of a rollback, and records what must not come back. Returns the new
    version."""
    name, ledger = rollback.before.name, Definitions.of(tx)
    old, new = serve_of(rollback.before), serve_of(rollback.after)
    refused = tx.db.value(
        "SELECT refused FROM service_withdrawn WHERE service = ? AND restored = ?",
        (name, rollback.source),
    )
    if not (old and new and old.alias) or (old.model, old.alias) != (new.model, new.alias):
        refused = None
    elif old.version != new.version:
        alias_past.forget(tx.db, old.model, old.alias, old.version or 0)
        if ledger.named_by(old.model, old.alias) == old.version:
            refused = old.version
    newest, replicas = tx.db.one("SELECT version, replicas FROM service WHERE name = ?", (name,))
    after = keep_recording(rollback.after, tx.graph(name, newest).workflow)
    packed = pack_definition(after.content())
    answer = start_update(tx, at, name, packed, replicas, by, rollback=rollback.change)
    assert not isinstance(answer, Refusal), answer
    file = fingerprint(rollback.before)
    tx.db.execute(
        "INSERT OR REPLACE INTO service_withdrawn (service, version, at, author, restored, change,"
        " file, refused) VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
        (
            name, rollback.source, at, by, answer[0], rollback.change,
            None if file == fingerprint(after) else file, refused,
        ),
    )  # fmt: skip
    return answer[0]


def judge_probation(tx: RunTransaction, command: EndProbation) -> str | Refusal:
    """Ends the probation of a version. If it has failed, the service returns to its predecessor.
    An alias stays where it is, as after a rejection."""
    name, at = command.name, command.at
    row = tx.db.one(
        "SELECT live, version = live OR rejected IS NOT NULL, stopped FROM service WHERE name = ?",
        (name,),
    )
    may_end = command.has_passed or row == (command.version, 1, 0)
    previous = end_probation(tx, name, command.version) if may_end else None
    if row is None or previous is None:
        return Refusal("conflict", f"{name} has changed meanwhile")
    if command.has_passed:
        if row[0] == command.version:
            record_change(tx, at, name, "probation-passed", reason=command.reason)
        return "done"
    record_change(tx, at, name, "probation-failed", reason=command.reason)
    before, after = (tx.graph(name, each).workflow for each in (command.version, previous))
    for between in range(previous + 1, command.version):
        mark_skipped(tx, name, between)  # Each was rejected, or had the same replicas.
    _roll_back(tx, at, Rollback(command.version, before, previous, after), "Grampus")
    return "done"


def _move_alias(tx: RunTransaction, command: SetModelAlias) -> int | Refusal:
    """Moves an alias back, without any effect on services."""
    before = models.set_alias(tx, command)
    if isinstance(before, Refusal) or before == command.version:
        return before
    where = (command.model, command.alias)
    version_rows.mark_rolled_back(tx.db, *where)
    alias_past.return_to(tx.db, *where, command.version)
    alias_past.forget(tx.db, *where, before)
    return before


def roll_back_alias(tx: RunTransaction, command: RollBackModelAlias) -> tuple[int, int] | Refusal:
    """Moves an alias back. The services that follow it go back without steps."""
    ledger, model, alias = Definitions.of(tx), command.model, command.alias
    reference = ModelReference(model, alias)
    if ledger.named_by(model, alias) is None:
        return Refusal("not-found", f"there is no alias {reference}")
    followers = list_followers(ledger, model, alias)
    version = command.version
    if version is None:
        if not find_rejection(ledger, model, alias) and (busy := _find_busy(tx, followers)):
            text = f"{busy[0]} is already being rolled back ({busy[1]}). To go further back, wait"
            return Refusal("conflict", f"{text} until that has finished, or use --to VERSION")
        version = find_alias_target(ledger, model, alias)
    if version is None:
        text = f"{reference} has no earlier version to return to. To choose one, use --to VERSION"
        return Refusal("conflict", text)
    before = _move_alias(
        tx, SetModelAlias(command.at, model, alias, version, command.if_version, command.by)
    )
    if isinstance(before, Refusal):
        return before
    for follower in followers:
        if not explain_unfollowed(tx.db, reference, follower.service):
            _return_follower(tx, command, follower, version)
    return before, version


def _find_busy(tx: RunTransaction, followers: list[Follower]) -> tuple[str, str] | None:
    """Returns a service whose rollback is under way, with its change."""
    for follower in followers:
        if change := tx.db.value(
            "SELECT w.change FROM service s JOIN service_withdrawn w ON w.service = s.name"
            " AND w.restored = s.version WHERE s.name = ? AND s.live NOT IN (0, s.version)"
            " AND s.replicas AND NOT s.failing AND NOT s.stopped",
            (follower.service,),
        ):
            return follower.service, change
    return None


def _return_follower(
    tx: RunTransaction, command: RollBackModelAlias, follower: Follower, wanted: int
) -> None:
    name = follower.service
    version, live, stopped, step, replicas = tx.db.one(
        "SELECT version, live, stopped, step, replicas FROM service WHERE name = ?", (name,)
    )
    newest = tx.graph(name, version).workflow
    if follower.newest.version == wanted:
        tx.db.execute("UPDATE service SET follows = 0 WHERE name = ?", (name,))
        is_held = step or is_in_preflight(tx, name) or needs_confirmation(tx, name)
        if not is_held:
            is_held = tx.db.value("SELECT rejected FROM service WHERE name = ?", (name,))
        if is_held and follower.serving not in (None, wanted):
            # The alias was moved back before, which began an update in steps.
            steps.begin_steps(tx, command.at, name, in_steps=False)
            change = f"{command.model}@{follower.serving} → {command.model}@{wanted}"
            mark_skipped(tx, name, live)
            record_change(tx, command.at, name, "rolled-back", command.by, reason=change)
            tx.changed_services[name] = None
        return
    # A change of the file that has not served yet must not skip its steps.
    served = tx.graph(name, live).workflow if follower.serving == wanted else newest
    after = with_version(newest if check_replicas(tx, name, served, replicas) else served, wanted)
    _roll_back(tx, command.at, Rollback(version, newest, live, after), command.by)
    if stopped:
        tx.db.execute("UPDATE service SET stopped = 1 WHERE name = ?", (name,))


def control_update(tx: RunTransaction, command: ControlUpdate) -> int | Refusal:
    """Adds the action `retry`, which applies what was rejected or rolled back."""
    if command.action != "retry":
        return steps.control_update(tx, command)
    name, ledger = command.name, Definitions.of(tx)
    row = tx.db.one("SELECT version, replicas, rejected FROM service WHERE name = ?", (name,))
    if row is None:
        return not_found(name)
    version, replicas, rejected = row
    newest = workflow = tx.graph(name, version).workflow
    held = rejected is None and tx.db.value(
        # After several rollbacks, the first one took back the newest file.
        "SELECT min(version) FROM service_withdrawn WHERE service = ? AND file IS NOT NULL",
        (name,),
    )
    if held and (found := ledger.workflow(name, held)):
        workflow = found
    complete = fill_in_version(tx, workflow)
    if isinstance(complete, Refusal):
        return complete
    if rejected is None and not held and complete == newest:
        text = f"{name} has no rejected or rolled-back update to retry"
        if (action := serve_of(newest)) and action.alias:
            text += f". To serve another version: grampus model alias {action.model}"
            text += f" {action.alias} VERSION"
        return Refusal("conflict", text)
    if refusal := check_replicas(tx, name, complete, replicas):
        return refusal
    release_files(tx, name)
    start_update(tx, command.at, name, pack_definition(complete.content()), replicas, command.by)
    step: int = tx.db.value("SELECT step FROM service WHERE name = ?", (name,))
    return step
