"""Pauses the schedules of workflows that have left their project, until they return.

Rule: they are paused once, when they go, and only that pause ends when they return. So a deployment
never undoes what a person has decided.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from msgspec import UNSET

from grampus.domain.schedules.schedule_names import name_range, workflow_of
from grampus.ledger.deployments.commands import Deployment, Published
from grampus.ledger.runs.apply.rows import schedule_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import DeleteWorkflow, PauseSchedule
from grampus.ledger.runs.gone_rows import GONE

_PAUSES = """
SELECT workflow, paused, paused_by FROM schedule
WHERE workflow = ? OR (workflow > ? AND workflow < ?) ORDER BY workflow
"""
_GONE_AGAIN = "is gone from the project again, and its schedules are paused"
#: A renamed workflow may have inherited the pause without being gone.
_AWAY = "SELECT workflow FROM gone_workflow UNION SELECT workflow FROM schedule WHERE paused_by = ?"


def list_gone(tx: RunTransaction, names: Collection[str]) -> list[str]:
    rows = tx.db.query("SELECT workflow FROM gone_workflow ORDER BY workflow")
    return [name for (name,) in rows if name in names]


def leave(tx: RunTransaction, at: int, deployment: Deployment, names: Sequence[str]) -> bool:
    """`names` are no longer declared. Returns True if any of them wasn't gone before."""
    if deployment.prune or not deployment.source:
        return False
    is_service = "SELECT 1 FROM service WHERE name = ?"
    leaving = [
        name
        for name in names
        if not (_is_skipped(deployment, name) or tx.db.one(is_service, (name,)))
    ]
    return any([_mark(tx, at, name) for name in leaving])


def settle_members(
    tx: RunTransaction,
    at: int,
    deployment: Deployment,
    results: Sequence[Published | str],
    gone: Collection[str] = (),
) -> None:
    """Ends the pauses of the members, except of those that a rollback leaves `gone`."""
    away = {workflow_of(name) for (name,) in tx.db.query(_AWAY, (GONE,))}
    for member, result in zip(deployment.members, results, strict=True):
        if isinstance(result, str):
            continue
        if member.name in gone:
            if _mark(tx, at, member.name):
                result.changes.append(_GONE_AGAIN)
        elif member.name in away:
            result.changes.extend(bring_back(tx, at, member.name))


def bring_back(tx: RunTransaction, at: int, name: str) -> list[str]:
    """Returns notes for the user."""
    tx.db.execute("DELETE FROM gone_workflow WHERE workflow = ?", (name,))
    paused = [each for each, _, by in tx.db.query(_PAUSES, name_range(name)) if by == GONE]
    for schedule in paused:
        tx.apply(PauseSchedule(at, schedule, False, ""))
    return [f"schedule {each} resumes, because it is declared again" for each in paused]


def describe(tx: RunTransaction, deployment: Deployment, name: str) -> str:
    """Says what becomes of the schedules of a workflow that is neither declared nor pruned."""
    if _is_skipped(deployment, name):
        return "it is left as it is, because its file may only have been skipped"
    states = {paused for _, paused, _ in tx.db.query(_PAUSES, name_range(name))}
    if not states:
        return ""
    if all(states):
        return "its schedule is paused while it is gone. To remove it, add --prune"
    return "its schedule keeps running, because somebody has resumed it. To remove it, add --prune"


def _is_skipped(deployment: Deployment, name: str) -> bool:
    return deployment.skipped is not UNSET and name in deployment.skipped


def _mark(tx: RunTransaction, at: int, name: str) -> bool:
    """Returns False if it was gone already."""
    if not tx.db.query("INSERT OR IGNORE INTO gone_workflow VALUES (?) RETURNING 1", (name,)):
        return False
    for schedule, is_paused, _ in tx.db.query(_PAUSES, name_range(name)):
        if not is_paused:
            tx.apply(PauseSchedule(at, schedule, True, GONE))
    return True


def take_over_pause(tx: RunTransaction, command: PauseSchedule) -> None:
    """Whoever pauses such a schedule again wants it paused after its return too."""
    if command.paused:
        schedule_rows.replace_pauser(tx.db, command.by, command.workflow, GONE)


def forget_gone(tx: RunTransaction, command: DeleteWorkflow) -> None:
    tx.db.execute("DELETE FROM gone_workflow WHERE workflow = ?", (command.name,))
