"""Holds a new version back until it has been tried, and keeps two embedding models apart.

During its *preflight*, a version gets only the requests that name it. The leader tries it, and then
admits or rejects it (`server/preflight/`). Rollbacks have no preflight.
"""

from __future__ import annotations

from grampus.domain.service import (
    ADMIT_UNTRIED,
    PENDING,
    REJECT_DIFFERENT,
    REJECT_FAILED,
    WAIVED,
    finish_command,
    is_replayed,
)
from grampus.ledger.models.rejections import Definitions, model_text
from grampus.ledger.runs.apply.transaction import Handler, RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.services.commands import ControlUpdate, MarkEmbeddings
from grampus.ledger.services.findings import note_unchecked
from grampus.ledger.services.history import record_change
from grampus.ledger.services.models import is_scored_in_run
from grampus.ledger.services.probation import begin_probation
from grampus.ledger.services.steps import begin_steps, overridable_rejection, reject, set_preflight

_UNDER_WAY = """
SELECT 1 FROM service s JOIN replica p ON p.service = s.name AND p.version = s.version
JOIN endpoint e ON e.run = p.run AND e.ready
WHERE s.name = ? AND s.live NOT IN (0, s.version) AND s.rejected IS NULL
"""

_ON_PROBATION = """
SELECT 1 FROM service_probation p JOIN service s ON s.name = p.service AND s.live = p.version
WHERE s.name = ?
"""


def begin_preflight(tx: RunTransaction, at: int, name: str, *, was_stopped: bool) -> None:
    """Call it when an update has begun. A stopped service waits only for its gate."""
    version, live = tx.db.one("SELECT version, live FROM service WHERE name = ?", (name,))
    if live in (0, version):
        return
    before, after = (tx.graph(name, each).workflow for each in (live, version))
    assert after.service is not None
    if switches_at_once(tx, name, live, version):
        _ask_for_confirmation(tx, at, name)
        return
    is_scored = is_scored_in_run(tx.db, before, after)
    if after.service.gate or (not was_stopped and (is_scored or is_replayed(before, after))):
        set_preflight(tx, name, PENDING)
    if not (is_in_preflight(tx, name) and is_replayed(before, after)):
        note_unchecked(tx, at, name, live, version)


def _ask_for_confirmation(tx: RunTransaction, at: int, name: str) -> None:
    reason = (
        "the vectors of two embedding models can't be compared, so you have to recompute those"
        f" that you have stored. To switch, run {finish_command(name)}"
    )
    reject(tx, at, name, reason, kind=REJECT_FAILED)


def is_in_preflight(tx: RunTransaction, name: str) -> bool:
    return bool(tx.db.value("SELECT preflight = ? FROM service WHERE name = ?", (PENDING, name)))


def is_under_way(tx: RunTransaction, name: str) -> bool:
    """Returns True if the next version has a replica that answers. Another preflight would
    interrupt this one's, or bring back the live replicas that it has replaced."""
    return bool(tx.db.value(_UNDER_WAY, (name,)))


def switches_at_once(tx: RunTransaction, name: str, live: int, version: int) -> bool:
    """Returns True if `version` replaces an embedding model. It goes live with its first replica,
    and from then on the old replicas get no requests."""
    if not tx.db.value("SELECT embeds FROM service WHERE name = ?", (name,)):
        return False
    ledger = Definitions.of(tx)
    return model_text(ledger.serve(name, live)) != model_text(ledger.serve(name, version))


def needs_confirmation(tx: RunTransaction, name: str) -> bool:
    row = tx.db.one(
        "SELECT live, version FROM service WHERE name = ? AND rejected IS NOT NULL", (name,)
    )
    return row is not None and switches_at_once(tx, name, *row)


def is_held_for_its_answers(tx: RunTransaction, name: str) -> bool:
    """Returns True if the newest version was rejected because it differs from the live one."""
    return overridable_rejection(tx.db, name) == REJECT_DIFFERENT


def mark_embeddings(tx: RunTransaction, command: MarkEmbeddings) -> str:
    name = command.name
    row = tx.db.one(
        "UPDATE service SET embeds = ? WHERE name = ? AND iif(live, live, version) = ?"
        " RETURNING live, version, preflight = ? OR step AND preflight != ?",
        (int(command.embeds), name, command.version, PENDING, WAIVED),
    )
    if row is None:
        return "stale"
    live, version, is_unconfirmed = row
    if is_unconfirmed and switches_at_once(tx, name, live, version):
        _ask_for_confirmation(tx, command.at, name)
    tx.changed_services[name] = None
    return "done"


def control_update(handler: Handler, tx: RunTransaction, command: ControlUpdate) -> object:
    """Adds the action `admit`, and lets `finish` override a preflight or its rejection."""
    name, at = command.name, command.at
    row = tx.db.one(
        "SELECT version, step, step_since, preflight, rejected FROM service WHERE name = ?", (name,)
    )
    if row is None:
        return handler(tx, command)
    version, step, since, preflight, rejected = row
    is_pending = preflight == PENDING
    is_untried = command.action == ADMIT_UNTRIED
    if command.action == "admit" or is_untried:
        if not is_pending or (command.version, command.since) != (version, since):
            return Refusal("conflict", f"the rollout of {name} has changed meanwhile")
        tx.db.execute(
            "UPDATE service SET preflight = '', step_since = ? WHERE name = ?", (at, name)
        )
        if is_untried and not step:
            live = tx.db.value("SELECT live FROM service WHERE name = ?", (name,))
            begin_probation(tx, name, version, live)
        record_change(tx, at, name, "admitted", reason=command.reason)
        tx.changed_services[name] = None
        return step
    if command.action in ("pause", "resume") and is_pending and not step:
        return Refusal("conflict", f"the rollout of {name} has no steps: finish or reject it")
    if command.action != "finish":
        return handler(tx, command)
    is_broken = rejected is not None and not is_held_for_its_answers(tx, name)
    if is_broken and tx.db.one(_ON_PROBATION, (name,)):
        return handler(tx, command)  # Of its two meanings, ending the probation is the safe one.
    if is_pending or overridable_rejection(tx.db, name):
        follows = tx.db.value("SELECT follows FROM service WHERE name = ?", (name,))
        begin_steps(tx, at, name, in_steps=False)
        tx.db.execute(
            "UPDATE service SET preflight = ?, follows = ? WHERE name = ?", (WAIVED, follows, name)
        )
        record_change(tx, at, name, "step", command.by, share=100, reason=command.reason)
        tx.changed_services[name] = None
        return 0
    answer = handler(tx, command)
    if not isinstance(answer, Refusal):
        set_preflight(tx, name, WAIVED)
    return answer
