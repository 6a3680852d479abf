"""Handlers of commands for models that affect services.

The handlers in `ledger.models` do not depend on services. A service that follows an alias begins an
update in the same command that changes the alias. Models that services use cannot be deleted.
"""

from __future__ import annotations

from grampus.domain.model import ModelReference
from grampus.domain.workflow import Serve, Workflow
from grampus.ledger.models import alias_past
from grampus.ledger.models import apply as models
from grampus.ledger.models.commands import (
    AddModelVersion,
    DeleteModel,
    DeleteModelAlias,
    DeleteModelVersion,
    SetModelAlias,
)
from grampus.ledger.models.followed import (
    explain_unfollowed,
)
from grampus.ledger.models.rejections import Definitions, find_rejection
from grampus.ledger.models.run_models import find_version
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal, pack_definition
from grampus.ledger.services.apply import start_update
from grampus.ledger.services.models import find_users, with_version
from grampus.ledger.services.preflight import is_held_for_its_answers, is_under_way
from grampus.ledger.services.probation import find_predecessor
from grampus.ledger.services.scaling import read_scaling
from grampus.ledger.services.withdrawn.targets import list_followers


def add_version(tx: RunTransaction, command: AddModelVersion) -> tuple[int, bool] | Refusal:
    """Adds a version. Services that follow its alias begin an update."""
    alias = ModelReference(command.model, command.alias)
    before = find_version(tx, alias) if command.alias else None
    is_proven = _is_proven(tx, alias, before)
    answer = models.add_version(tx, command)
    if isinstance(answer, Refusal):
        return answer
    if command.alias:
        _update_followers(tx, command.at, alias, before, command.by, is_proven)
    version, created = answer
    if created and command.learned:
        used = {action.version or 0 for _, _, action in find_users(tx, command.model)}
        models.forget_updates(tx, command.model, {version, *used})
    return answer


def set_alias(tx: RunTransaction, command: SetModelAlias) -> int | Refusal:
    """Makes an alias name a version. Services that follow it begin an update."""
    alias = ModelReference(command.model, command.alias)
    before = find_version(tx, alias)
    is_proven = _is_proven(tx, alias, before)
    answer = models.set_alias(tx, command)
    _update_followers(tx, command.at, alias, before, command.by, is_proven)
    return answer


def _is_proven(tx: RunTransaction, alias: ModelReference, version: int | None) -> bool:
    """Returns True if a rollback may return to the version that an alias names: no service has
    rejected it, and if services run with this alias, one serves it or is trying it in steps."""
    if version is None or alias.alias is None:
        return False
    ledger = Definitions.of(tx)
    if find_rejection(ledger, alias.model, alias.alias):
        return False
    tried = []
    for follower in list_followers(ledger, alias.model, alias.alias):
        stopped, replicas, is_in_steps = tx.db.one(
            "SELECT stopped, replicas, step AND NOT failing FROM service WHERE name = ?",
            (follower.service,),
        )
        takes_requests = not stopped and (replicas or read_scaling(tx, follower.service))
        if takes_requests and follower.serving is not None:
            is_next = is_in_steps and follower.newest.version == version
            tried.append(follower.serving == version or is_next)
    return not tried or any(tried)


def _update_followers(
    tx: RunTransaction, at: int, alias: ModelReference, before: int | None, by: str, is_proven: bool
) -> None:
    """Updates the services that follow an alias, unless it still names the version `before`. A
    stopped service gets the new version when it starts again. `is_proven` describes `before`."""
    version = find_version(tx, alias)
    if version is None or version == before:
        return
    if is_proven and before and alias.alias:
        alias_past.remember(tx.db, alias.model, alias.alias, before)
    why = f"{by} ({alias} is version {version} now)"
    for service, workflow, action in find_users(tx, alias.model, newest=True):
        if action.alias != alias.alias or explain_unfollowed(tx.db, alias, service):
            continue
        if _is_in_steps(tx, service, version):
            tx.db.execute("UPDATE service SET follows = 1 WHERE name = ?", (service,))
        else:
            _update(tx, at, service, workflow, version, why)


def _is_in_steps(tx: RunTransaction, service: str, version: int) -> bool:
    """Returns True if the current update in steps has to end before the one to this version of the
    model. Otherwise a service whose model learns all the time would never get beyond the first
    step.

    A return to the live version does not have to wait. Neither does a version that follows one
    which crashes."""
    live = tx.db.value(
        "SELECT live FROM service WHERE name = ? AND (step OR ?) AND updating AND NOT failing"
        " AND NOT stopped",
        (service, is_under_way(tx, service)),
    )
    if live is None:
        return False
    served = tx.graph(service, live).workflow.tasks[0].served
    return served is None or served.version != version


def follow_alias(tx: RunTransaction, at: int, service: str) -> None:
    """Updates a service to the version that the alias of its model names now. Used after an update
    in steps during which the alias has changed."""
    newest = tx.db.value("SELECT version FROM service WHERE name = ?", (service,))
    workflow = tx.graph(service, newest).workflow
    action = workflow.tasks[0].served
    tx.db.execute("UPDATE service SET follows = 0 WHERE name = ?", (service,))
    if action is not None and action.alias:
        alias = ModelReference(action.model, action.alias)
        version = find_version(tx, alias)
        if version not in (None, action.version) and not explain_unfollowed(tx.db, alias, service):
            _update(tx, at, service, workflow, version, f"{alias}, which is version {version} now")


def _update(
    tx: RunTransaction, at: int, service: str, workflow: Workflow, version: int, why: str
) -> None:
    replicas, stopped = tx.db.one(
        "SELECT replicas, stopped FROM service WHERE name = ?", (service,)
    )
    packed = pack_definition(with_version(workflow, version).content())
    answer = start_update(tx, at, service, packed, replicas, why)
    assert not isinstance(answer, Refusal), answer
    if stopped:
        tx.db.execute("UPDATE service SET stopped = 1 WHERE name = ?", (service,))


def delete_alias(tx: RunTransaction, command: DeleteModelAlias) -> int | Refusal:
    """Deletes an alias that no service follows."""
    for service, _, action in find_users(tx, command.model, newest=True):
        if action.alias == command.alias:
            text = f"service {service} follows {command.model}@{command.alias}"
            return Refusal("conflict", f"{text}: apply it with another version first")
    return models.delete_alias(tx, command)


def delete_version(tx: RunTransaction, command: DeleteModelVersion) -> str | Refusal:
    """Deletes a version that no service uses."""
    for service, _, action in find_users(tx, command.model):
        if action.version == command.version:
            return _refuse_used(tx, service, action)
    return models.delete_version(tx, command)


def delete_model(tx: RunTransaction, command: DeleteModel) -> int | Refusal:
    """Deletes a model that no service uses."""
    for service, _, action in find_users(tx, command.model):
        return _refuse_used(tx, service, action)
    return models.delete_model(tx, command)


def _refuse_used(tx: RunTransaction, service: str, action: Serve) -> Refusal:
    model = f"{action.model}@{action.version}"
    previous = find_predecessor(tx, service)
    if previous is None or Definitions.of(tx).serve(service, previous) != action:
        return Refusal("conflict", f"service {service} uses {model}")
    if is_held_for_its_answers(tx, service):  # `finish` would serve that version.
        text = f"service {service} keeps {model} while its successor is on probation"
        return Refusal("conflict", text)
    return Refusal(
        "conflict",
        f"service {service} keeps {model} while its successor is on probation. To end the"
        f" probation: grampus service rollout {service} finish",
    )
