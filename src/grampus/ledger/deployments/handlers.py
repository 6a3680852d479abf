"""Applies a deployment within one savepoint: pools, definitions, alert rules, and last pruning.

Rule: everything that decides what is pruned is read here, in the order of the log. So two
deployments at once cannot both act on the same earlier state.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import msgspec
from msgspec import UNSET

from grampus.domain.workflow import Workflow
from grampus.ledger.access import audit
from grampus.ledger.alerts.commands import RUN_CHANNEL
from grampus.ledger.commands import Refusal
from grampus.ledger.dates import pruning
from grampus.ledger.deployments import files_versions, guards, history, origins, restoring, settings
from grampus.ledger.deployments.commands import (
    Changed,
    Deploy,
    Deployment,
    Outcome,
    Published,
    RecordFileChanges,
)
from grampus.ledger.deployments.dataset_owners import DatasetOwners
from grampus.ledger.deployments.gone import describe, leave, list_gone, settle_members
from grampus.ledger.deployments.kept_dates import KeptDates
from grampus.ledger.deployments.members import apply_member
from grampus.ledger.deployments.namesakes import refuse_namesake, remember_repository, why_unrelated
from grampus.ledger.publishing.commands import Member
from grampus.ledger.publishing.handlers import apply_members, take_parts
from grampus.ledger.runs.apply.rows.pause_rows import Pause, set_end
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import DeleteWorkflow, PauseWorkflow
from grampus.ledger.services.commands import ApplyService, DeleteService

_DECODER = msgspec.msgpack.Decoder(Deployment)
#: The versions that need a row of `file_changes` come with the same request.
_CHANGES_LIFE_MS = 3600 * 1000
_STATE = """
SELECT w.version, m.source, m.paused, s.replicas FROM workflow w
LEFT JOIN source_member m ON m.workflow = w.name LEFT JOIN service s ON s.name = w.name
WHERE w.name = ? AND w.deleted = 0
"""


def deploy(tx: RunTransaction, command: Deploy) -> object:
    data = take_parts(tx, command.at, command.id, command.staged, command.data)
    if isinstance(data, Refusal):
        return data
    deployment = _DECODER.decode(data)
    with tx.savepoint() as undo:
        outcome = _apply(tx, command.at, deployment)
        is_refused = bool(outcome.refusals) or any(isinstance(m, str) for m in outcome.members)
        if command.dry_run or is_refused:
            undo()
    if not command.dry_run:
        _audit(tx, deployment, None if is_refused else outcome.others)
    return msgspec.to_builtins(outcome)


def _apply(tx: RunTransaction, at: int, deployment: Deployment) -> Outcome:
    db, source = tx.db, deployment.source
    sql = "SELECT workflow FROM source_member WHERE source = ? ORDER BY workflow"
    before = [name for (name,) in db.query(sql, (source,))]
    if refusals := list(guards.check_rights(deployment, before)):
        return Outcome([], [], refusals)
    if not deployment.members:
        return Outcome([], [], ["a deployment needs at least one workflow or service"])
    row = db.one(
        "SELECT number, commit_id, committed_at, earlier FROM source WHERE name = ?", (source,)
    )
    last = guards.Deployed(*(row or ()))
    declared = {member.name for member in deployment.members}
    gone = [name for name in before if name not in declared]
    dates = KeptDates(tx, deployment, gone)
    if dates.refusals:
        return Outcome([], [], dates.refusals)
    gone = [name for name in gone if name not in dates.renamed]
    if deployment.restores is not UNSET:
        return _roll_back(tx, at, deployment, last, gone, dates)
    unrelated = why_unrelated(db, deployment, last, before, {*before} - {*gone})
    if unrelated and not deployment.take_over:
        return Outcome([], [], [refuse_namesake(source, unrelated)])
    remember_repository(db, deployment, is_new=bool(unrelated) or not before)
    replaced = history.read_members(db, declared.union(before, dates.renamed))
    were_gone = list_gone(tx, replaced)
    found = list(settings.set_pools(tx, deployment))
    members = _check_datasets(tx, deployment, _publish(tx, at, deployment, {}))
    dates.finish(at, members)
    settle_members(tx, at, deployment, members)
    has_left = leave(tx, at, deployment, gone)
    found += settings.set_rates(tx, deployment)
    found += settings.set_rules(tx, at, deployment)
    refusals = [each.reason for each in found if isinstance(each, Refusal)]
    others = [each for each in found if isinstance(each, Changed)]
    if not deployment.is_admin:
        refusals += [
            f"only an admin can change the {each.kind} `{each.name}` ({each.change}): have an admin"
            " deploy once, or make the project file agree with the cluster"
            for each in others
            if each.change not in ("same", "gone")
        ]
    published = [each for each in members if isinstance(each, Published)]

    def staying() -> list[Workflow]:
        names = (member.name for member in deployment.members)
        return [tx.definition(name, x.version) for name, x in zip(names, published, strict=True)]

    if dates.renamed and len(published) == len(members):
        refusals += guards.check_followers(staying(), dates.renamed)
    if deployment.prune and gone and len(published) == len(members):
        refusals += guards.check_pruning(deployment, gone, len(before))
        refusals += guards.check_rules(deployment, gone)
        if not deployment.confirmed:
            refusals += guards.check_unused(staying(), gone)
    others += dates.describe_renamed()
    others += _prune(tx, at, deployment, gone)
    others += settings.prune_pools(tx, at, deployment)
    changes_members = has_left or any(each.created or each.changes for each in published)
    has_changed = changes_members or any(each.change not in ("same", "gone") for each in others)
    if has_changed:
        refusals += guards.check_order(deployment, last)
        refusals += () if unrelated else guards.check_age(deployment, last)
        _remember(tx, source, last, replaced, were_gone, others, changes_members)
    if has_changed or unrelated or guards.is_newer(deployment, last):
        checkout = deployment.checkout
        db.execute(
            "INSERT OR REPLACE INTO source (name, number, commit_id, committed_at)"
            " VALUES (?, ?, ?, ?)",
            (source, last.number + has_changed, checkout.commit, checkout.committed_at),
        )
        earlier = guards.earlier_commits(deployment, guards.Deployed() if unrelated else last)
        db.execute("UPDATE source SET earlier = ? WHERE name = ?", (earlier, source))
    return Outcome(members, others, refusals)


def _remember(
    tx: RunTransaction,
    source: str,
    last: guards.Deployed,
    replaced: dict[str, history.EarlierMember],
    were_gone: Sequence[str],
    others: Sequence[Changed],
    changes_members: bool,
) -> None:
    changed = [each for each in others if each.change not in ("same", "gone")]
    # The name of a rule has its recipients, which only admins may see.
    names = [f"pool {each.name}" for each in changed if each.kind == "pool"]
    if any(each.kind == "alert" for each in changed):
        names.append("alert rules")
    # A workflow that waits for its pruning counts as a change in every deployment.
    has_pruned = any(each.name in replaced for each in changed)
    if names or has_pruned or changes_members:
        earlier = history.Earlier(last.commit, last.committed_at, replaced, names)
        history.remember(tx.db, source, last.number, earlier, were_gone)


def _roll_back(
    tx: RunTransaction,
    at: int,
    deployment: Deployment,
    last: guards.Deployed,
    added: Sequence[str],
    dates: KeptDates,
) -> Outcome:
    source, checkout = deployment.source, deployment.checkout
    if deployment.after != last.number:
        reason = f"{source} was deployed or rolled back meanwhile: check what is running now"
        return Outcome([], [], [reason])
    members = _restore(tx, at, deployment, dates)
    others = list(dates.describe_renamed())
    for name in added:
        if tx.db.one("SELECT 1 FROM alert_rule WHERE channel = ? LIMIT 1", (RUN_CHANNEL + name,)):
            others.append(Changed("workflow", name, "gone", "it stays: an alert rule runs it"))
        else:
            others += _prune(tx, at, deployment, [name])
    history.forget_newest(tx.db, source)
    tx.db.execute(
        "UPDATE source SET number = number + 1, commit_id = ?, committed_at = ?, earlier = ''"
        " WHERE name = ?",
        (checkout.commit, checkout.committed_at, source),
    )
    return Outcome(members, others, [])


def _restore(
    tx: RunTransaction, at: int, deployment: Deployment, dates: KeptDates
) -> list[Published | str]:
    state = history.read_newest(tx.db, deployment.source)
    earlier = state.members if state else {}
    replaced = history.read_members(tx.db, earlier)
    plans = {
        each.name: restoring.plan_service(tx, each, earlier[each.name])
        for each in deployment.members
        if isinstance(each, ApplyService) and each.name in earlier
    }
    results = _publish(tx, at, deployment, {name: plan[0] for name, plan in plans.items()})
    dates.finish(at, results)
    were_gone = history.read_gone(tx.db, deployment.source)
    settle_members(tx, at, deployment, results, were_gone)
    replaced |= history.read_members(tx.db, dates.renamed.values())  # Their pauses have moved.
    for member, result in zip(deployment.members, results, strict=True):
        if isinstance(result, Published) and (name := member.name) in earlier:
            result.changes.extend(plans[name][1] if name in plans else ())
            result.changes.extend(
                restoring.restore_pauses(
                    tx, at, name, earlier[name], replaced.get(name), deployment.by
                )
            )
            if (owner := earlier[name].source) != deployment.source:
                result.changes.append(restoring.give_back(tx, name, owner))
    return results


def _publish(
    tx: RunTransaction, at: int, deployment: Deployment, planned: Mapping[str, ApplyService]
) -> list[Published | str]:
    """`planned` has commands that take the place of those of some services."""
    source = deployment.source
    states = [tx.db.one(_STATE, (each.name,)) or (None,) * 4 for each in deployment.members]
    members = [
        planned.get(x.name, x) if isinstance(x, ApplyService) else x for x in deployment.members
    ]
    answers = apply_members(tx, members, _apply_if_changed)
    results: list[Published | str] = []
    for member, file, state, answer in zip(
        deployment.members, deployment.files, states, answers, strict=True
    ):
        name, (before, owner, is_paused, replicas) = member.name, state
        if source and owner not in (None, source) and not deployment.take_over:
            results.append(f"{name} belongs to the source {owner}: to move it, add --take-over")
            continue
        if isinstance(answer, Refusal):
            results.append(answer.reason)
            continue
        version, created = answer
        changes = []
        if replicas not in (None, now := _replicas(tx, name)):
            changes.append(f"replicas: {now} ({replicas} before)")
        if source and before is not None and owner != source:
            changes.append(f"taken over from {owner}" if owner else f"joins {source}")
        if source and is_paused:
            tx.apply(PauseWorkflow(at, name, paused=False))
            changes.append("resumed, because it is declared again")
        tx.db.execute(
            "INSERT OR REPLACE INTO source_member (workflow, source, file, paused)"
            " VALUES (?, ?, ?, 0)",
            (name, source, file),
        )
        if created and deployment.restores is not UNSET:
            origins.copy_origin(tx, name, version, deployment.restores[len(results)])
        elif created:
            origins.store_origin(tx, name, version, source, file, deployment.checkout)
            if deployment.is_whole is True and before:
                files_versions.on_new_version(tx, name, before, version)
        results.append(Published(version, created, before, changes))
    return results


def _check_datasets(
    tx: RunTransaction, deployment: Deployment, results: list[Published | str]
) -> list[Published | str]:
    """Call it once the members are published, because a workflow takes its datasets along."""
    if not (source := deployment.source):
        return results
    owners = DatasetOwners(tx, source)
    return [
        result if isinstance(result, str) else owners.check(member, source) or result
        for member, result in zip(deployment.members, results, strict=True)
    ]


def _replicas(tx: RunTransaction, name: str) -> int | None:
    count: int | None = tx.db.value("SELECT replicas FROM service WHERE name = ?", (name,))
    return count


def _apply_if_changed(tx: RunTransaction, command: Member) -> object:
    """Applying a service starts it if it is stopped, and tries a rejected version again. A
    deployment does so only if the service has changed, because it applies all services."""
    sql = "SELECT stopped OR rejected IS NOT NULL FROM service WHERE name = ?"
    if not (isinstance(command, ApplyService) and tx.db.value(sql, (command.name,))):
        return apply_member(tx, command)
    with tx.savepoint() as undo:
        answer: Any = apply_member(tx, command)
        if not isinstance(answer, Refusal) and not answer[1]:
            undo()
    return answer


def _prune(
    tx: RunTransaction, at: int, deployment: Deployment, gone: Sequence[str]
) -> Iterator[Changed]:
    for name in gone:
        is_service = _replicas(tx, name) is not None
        if not deployment.prune:
            note = describe(tx, deployment, name)
            yield Changed("service" if is_service else "workflow", name, "gone", note)
        elif is_service:
            tx.apply(DeleteService(at, name, deployment.by))
            yield Changed("service", name, "pruned")
        elif not isinstance(pruning.prune(tx, at, name, deployment.source), Refusal):
            dates = pruning.count_dates(tx, name)
            note = (
                dates and f"it gets its {dates} back if you deploy it again, or set `renamed_from`"
            )
            yield Changed("workflow", name, "pruned", note)
        else:
            if not tx.db.value("SELECT paused FROM workflow WHERE name = ?", (name,)):
                tx.apply(PauseWorkflow(at, name, paused=True))
                tx.db.execute("UPDATE source_member SET paused = 1 WHERE workflow = ?", (name,))
            set_end(tx, at, "workflow", name, Pause())  # It must not come back by itself.
            yield Changed("workflow", name, "paused", _why_not_pruned(tx, name))


def _why_not_pruned(tx: RunTransaction, name: str) -> str:
    text = "it has unfinished runs, so a later --prune removes it"
    if tx.db.value("SELECT 1 FROM run WHERE workflow = ? AND state = 'QUEUED' LIMIT 1", (name,)):
        return f"{text}; its queued runs wait until you cancel them"
    return text


def _audit(tx: RunTransaction, deployment: Deployment, others: Sequence[Changed] | None) -> None:
    """`others` is None for a deployment that was refused. `As` records the new versions."""
    if (actor := tx.actor) is None:
        return
    write = partial(audit.write_row, tx.db, actor.at, actor.who, actor.token, actor.operation)
    target = f"source {deployment.source} {deployment.checkout.commit[:8]}".strip()
    write(target, "conflict" if others is None else "ok")
    for each in others or ():
        if each.change not in ("same", "gone"):
            write(f"{each.name} ({each.kind} {each.change})", is_distinct=True)


def forget_member(tx: RunTransaction, command: DeleteWorkflow | DeleteService) -> None:
    tx.db.execute("DELETE FROM source_member WHERE workflow = ?", (command.name,))


def forget_pause(tx: RunTransaction, command: PauseWorkflow) -> None:
    """A deployment never undoes what a person has decided."""
    tx.db.execute("UPDATE source_member SET paused = 0 WHERE workflow = ?", (command.name,))


def record_file_changes(tx: RunTransaction, command: RecordFileChanges) -> str:
    changes = command.changes
    tx.db.execute("DELETE FROM file_changes WHERE at < ?", (command.at - _CHANGES_LIFE_MS,))
    tx.db.execute(
        "INSERT OR REPLACE INTO file_changes (old_bundle, new_bundle, at, changed, removed)"
        " VALUES (?, ?, ?, ?, ?)",
        (command.old_bundle, command.new_bundle, command.at, changes.changed, changes.removed),
    )
    return "recorded"
