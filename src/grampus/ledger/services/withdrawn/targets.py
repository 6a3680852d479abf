"""Decides where a rollback leads. Handlers and queries share it, so a dialog can say what a
rollback will do."""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from grampus.domain.workflow import Serve, Workflow
from grampus.ledger.models.alias_past import find_previous
from grampus.ledger.models.rejections import Definitions, model_text, serve_of
from grampus.ledger.runs.commands import Refusal

#: Maximum number of earlier versions among which the target is searched.
MAX_SEARCHED = 100


class Rollback(NamedTuple):
    """A return from the newest version of a service to the content of an earlier one."""

    source: int
    before: Workflow
    target: int
    after: Workflow

    @property
    def change(self) -> str:
        """Such as `churn@2 → churn@1`, or `revision 4 → revision 3` if the model stays."""
        old, new = model_text(serve_of(self.before)), model_text(serve_of(self.after))
        if old == new:
            old = new = ""
        return f"{old or f'revision {self.source}'} → {new or f'revision {self.target}'}"


class Follower(NamedTuple):
    """A service whose newest version follows an alias."""

    service: str
    newest: Serve
    #: The version of the model that it serves by this alias, or None.
    serving: int | None


def plan_rollback(ledger: Definitions, name: str) -> Rollback | Refusal:
    """Returns the rollback of a service. During an unfinished update it leads to the live version,
    otherwise to the newest earlier one that has served and was not rolled back."""
    row = ledger.db.one(
        "SELECT version, first, live, failing OR stopped OR NOT replicas FROM service"
        " WHERE name = ?",
        (name,),
    )
    if row is None:
        return Refusal("not-found", f"there is no service {name}")
    version, first, live, is_stuck = row
    before = ledger.workflow(name, version)
    assert before is not None
    change = ledger.db.value(
        "SELECT change FROM service_withdrawn WHERE service = ? AND restored = ?", (name, version)
    )
    if change and live not in (0, version) and not is_stuck:
        text = f"{name} is already being rolled back ({change})"
        return Refusal("conflict", f"{text}. To go further back, wait until that has finished")
    found = _find_target(ledger, before, version, first, live)
    if found is None:
        why = ": it was already rolled back, " + change if change else ""
        return Refusal("conflict", f"{name} has no earlier revision to return to{why}")
    action = serve_of(found[1])
    if action and not ledger.db.value(
        "SELECT 1 FROM model_version WHERE model = ? AND version = ?",
        (action.model, action.version),
    ):
        text = f"{name} had {model_text(action)} before, which was deleted"
        if action.alias:
            text += f". To choose another version: grampus model rollback {action.model}"
            text += f"@{action.alias} --to VERSION"
        return Refusal("conflict", text)
    return Rollback(version, before, *found)


def _find_target(
    ledger: Definitions, newest: Workflow, version: int, first: int, live: int
) -> tuple[int, Workflow] | None:
    name = newest.name
    withdrawn = dict(
        ledger.db.query(
            "SELECT version, restored IS NOT NULL FROM service_withdrawn WHERE service = ?", (name,)
        )
    )
    earlier = [
        number
        for (number,) in ledger.db.query(
            "SELECT version FROM workflow_version WHERE name = ? AND version >= ? AND version < ?"
            " ORDER BY version DESC LIMIT ?",
            (name, first, version, MAX_SEARCHED),
        )
    ]
    if live not in (0, version):
        earlier.insert(0, live)
    excluded = {newest.content()}
    for number in earlier:
        if (workflow := ledger.workflow(name, number)) is None:
            continue
        workflow = keep_recording(workflow, newest)
        if withdrawn.get(number):
            excluded.add(workflow.content())
        elif number not in withdrawn and workflow.content() not in excluded:
            return number, workflow
    return None


def keep_recording(earlier: Workflow, newest: Workflow) -> Workflow:
    """Returns the definition that a rollback restores. An earlier `record` could collect personal
    data again, or delete records through its limits."""
    if not (earlier.service and newest.service) or earlier.service.record == newest.service.record:
        return earlier
    return replace(earlier, service=replace(earlier.service, record=newest.service.record))


def list_followers(ledger: Definitions, model: str, alias: str) -> list[Follower]:
    """Returns the services that follow an alias, by name."""
    found = []
    for name, version, live in ledger.db.query(
        "SELECT v.name, v.version, v.live FROM service v JOIN workflow_version w"
        " ON w.name = v.name AND w.version = v.version WHERE instr(w.content, ?) ORDER BY v.name",
        (f'"model":"{model}"'.encode(),),
    ):
        newest, old = ledger.serve(name, version), ledger.serve(name, live)
        if newest and (newest.model, newest.alias) == (model, alias):
            is_same = old is not None and (old.model, old.alias) == (model, alias)
            found.append(Follower(name, newest, old.version if old and is_same else None))
    return found


def find_moved_alias(ledger: Definitions, rollback: Rollback) -> str | None:
    """Returns the alias that goes back with a service: one that still names the version which is
    rolled back, and that no other service follows."""
    old, new = serve_of(rollback.before), serve_of(rollback.after)
    if not (old and new and old.alias) or (old.model, old.alias) != (new.model, new.alias):
        return None
    if old.version == new.version or ledger.named_by(old.model, old.alias) != old.version:
        return None
    return old.alias if len(list_followers(ledger, old.model, old.alias)) == 1 else None


def find_alias_target(ledger: Definitions, model: str, alias: str) -> int | None:
    """Returns the version to which a rollback moves an alias, or None. That is the one that a
    service has kept, otherwise the one that the alias named before."""
    current = ledger.named_by(model, alias)
    if current is None:
        return None
    for follower in list_followers(ledger, model, alias):
        kept = follower.serving
        if ledger.db.value(
            "SELECT 1 FROM service s JOIN service_withdrawn w ON w.service = s.name"
            " AND w.version = s.live WHERE s.name = ?",
            (follower.service,),
        ):
            kept = follower.newest.version  # What it serves is being rolled back.
        if kept not in (None, current):
            return kept
    return find_previous(ledger.db, model, alias, current)
