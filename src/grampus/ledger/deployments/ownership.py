"""Refuses to publish over a project's workflows, services and datasets from outside that project.

It comes after deployments and rollbacks in `SUBJECTS`, so those apply their members without it.
"""

from __future__ import annotations

from functools import partial

import msgspec

from grampus.ledger.commands import Refusal
from grampus.ledger.dates.renaming import find_old_name
from grampus.ledger.deployments.commands import ApplyFromProject
from grampus.ledger.deployments.dataset_owners import DatasetOwners
from grampus.ledger.deployments.gone import bring_back
from grampus.ledger.publishing.commands import Member, PublishAll
from grampus.ledger.publishing.handlers import publish_all
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ApplyWorkflow2
from grampus.ledger.runs.former_names import find_heir
from grampus.ledger.services.commands import ApplyService
from grampus.ledger.subject import Handlers, Subject

_GUARDED = (ApplyWorkflow2, ApplyService, ApplyFromProject)
_DECODER = msgspec.msgpack.Decoder(list[Member | ApplyFromProject])
_OWNER = "SELECT source, file FROM source_member WHERE workflow = ?"


def apply_guarded(
    handlers: Handlers,
    tx: RunTransaction,
    command: Member | ApplyFromProject,
    owners: DatasetOwners | None = None,
) -> object:
    member, project, file = command, "", ""
    if isinstance(command, ApplyFromProject):
        member, project, file = command.member, command.project, command.file
    assert not isinstance(member, ApplyFromProject)
    reason = (
        _check_name(tx, member, project, file)
        or _check_old_name(tx, member, project)
        or _check_stale_name(tx, member, project)
        or (owners or DatasetOwners(tx)).check(member, project)
    )
    if reason:
        return Refusal("conflict", reason)
    answer = handlers[type(member)](tx, member)
    if project and not isinstance(answer, Refusal):
        bring_back(handlers, tx, member.at, member.name)
    return answer


def publish_guarded(handlers: Handlers, tx: RunTransaction, command: PublishAll) -> object:
    guarded = partial(apply_guarded, handlers, owners=DatasetOwners(tx))
    return publish_all({**handlers, **dict.fromkeys(_GUARDED, guarded)}, tx, command, _DECODER)


def _check_name(tx: RunTransaction, member: Member, project: str, file: str) -> str:
    """A copy of its file is an experiment too, even in the project's own folder."""
    name = member.name
    owner, its_file = tx.db.one(_OWNER, (name,)) or ("", "")
    if not owner or (owner == project and its_file in ("", file)):
        return ""
    is_service = isinstance(member, ApplyService)
    trying = "give it another name" if is_service else "use `grampus run start FILE --trial`"
    if owner == project:
        return (
            f"the project {owner} declares {name} in {its_file}, and this file would replace that."
            f" To try it, {trying}. If you have moved it, run `grampus deploy`"
        )
    kind = "service" if is_service else "workflow"
    return (
        f"{name} belongs to the project {owner}, and this would replace it. To try it, {trying}."
        f" To move it, run `grampus deploy --take-over` in its new project, or first"
        f" `grampus {kind} delete {name}`"
    )


def _check_old_name(tx: RunTransaction, member: Member, project: str) -> str:
    old = find_old_name(tx, member)
    owner, _ = (old and tx.db.one(_OWNER, (old,))) or ("", "")
    if owner in ("", project):
        return ""
    return (
        f"{old} belongs to the project {owner}, and `renamed_from` would remove it. To try this"
        " file, use `grampus run start FILE --trial`. To move it, run `grampus deploy --take-over`"
        " in its new project"
    )


def _check_stale_name(tx: RunTransaction, member: Member, project: str) -> str:
    """Both names would be scheduled, and no deployment would pause the old one."""
    heir = project and find_heir(tx.db, member.name)
    if not heir or tx.db.value(_OWNER, (heir,)) != project or find_old_name(tx, member) == heir:
        return ""
    return (
        f"the project {project} has renamed {member.name} to {heir}, and this file would run beside"
        " it. Update your checkout, or use `grampus run start FILE --trial`. To use the old name"
        " again, run `grampus deploy`"
    )


OWNERSHIP = Subject(
    contains={ApplyFromProject: apply_guarded},
    extends={
        PublishAll: publish_guarded,  # First, so that it gets the other two without the guard.
        ApplyWorkflow2: apply_guarded,
        ApplyService: apply_guarded,
    },
)
