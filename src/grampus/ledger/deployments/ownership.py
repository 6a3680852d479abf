"""Refuses to publish over a project's workflows, services and datasets from outside that project.

Deployments and rollbacks apply their members without it.
"""

from __future__ import annotations

import msgspec

from grampus.ledger.commands import Refusal
from grampus.ledger.dates.renaming import find_old_name
from grampus.ledger.deployments.commands import ApplyFromProject, ApplyToStart
from grampus.ledger.deployments.dataset_owners import DatasetOwners
from grampus.ledger.deployments.gone import bring_back
from grampus.ledger.deployments.members import apply_member
from grampus.ledger.deployments.started_files import apply_to_start
from grampus.ledger.publishing.commands import Member, PublishAll
from grampus.ledger.publishing.handlers import publish_all
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ApplyWorkflow
from grampus.ledger.runs.former_names import find_heir
from grampus.ledger.services.commands import ApplyService

_DECODER = msgspec.msgpack.Decoder(list[Member | ApplyFromProject | ApplyToStart])
_OWNER = "SELECT source, file FROM source_member WHERE workflow = ?"


def apply_guarded(
    tx: RunTransaction,
    command: Member | ApplyFromProject | ApplyToStart,
    owners: DatasetOwners | None = None,
) -> object:
    if isinstance(command, ApplyToStart):
        return apply_to_start(tx, command, lambda member: apply_guarded(tx, member, owners))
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
    answer = apply_member(tx, member)
    if project and not isinstance(answer, Refusal):
        bring_back(tx, member.at, member.name)
    return answer


def publish_guarded(tx: RunTransaction, command: PublishAll) -> object:
    owners = DatasetOwners(tx)

    def apply(tx: RunTransaction, member: Member | ApplyFromProject | ApplyToStart) -> object:
        if isinstance(member, ApplyWorkflow):
            return apply_member(tx, member)
        return apply_guarded(tx, member, owners)

    return publish_all(tx, command, _DECODER, apply)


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
