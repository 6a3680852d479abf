"""Publishes the file of a `run start`, unless that would replace production.

Rule: it only replaces a version that a `run start` in the same folder has published. Publishing a
workflow in any other way makes it production, even if that creates no new version.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from grampus.ledger.commands import Refusal
from grampus.ledger.dates.renaming import find_old_name, live_version
from grampus.ledger.deployments.commands import ApplyFromProject, ApplyToStart
from grampus.ledger.publishing.commands import Member
from grampus.ledger.runs.apply.transaction import RunTransaction

_FOLDER = "SELECT folder FROM started_from WHERE workflow = ?"
_PROJECT = "SELECT source FROM source_member WHERE workflow = ?"
_CONTENT = "SELECT content FROM workflow_version WHERE name = ? AND version = ?"
_CURE = (
    "To try it without publishing it, add --trial (in Python, trial=True). To publish it, use"
    " `grampus deploy`"
)


def apply_to_start(
    tx: RunTransaction,
    command: ApplyToStart,
    apply: Callable[[Member | ApplyFromProject], object],
) -> object:
    """`apply` publishes the member as `workflow apply` would."""
    name, member = command.name, command.member
    old = find_old_name(tx, member.member if isinstance(member, ApplyFromProject) else member)
    if origin := old and _other_origin(tx, old, command.folder):
        return _refusal(f"{origin}, and `renamed_from` would remove it", tx, old)
    version, origin = live_version(tx, name), _other_origin(tx, name, command.folder)
    with tx.savepoint() as undo:
        answer: Any = apply(member)
        if isinstance(answer, Refusal):
            return answer
        if not origin:
            sql = "INSERT OR REPLACE INTO started_from VALUES (?, ?)"
            tx.db.execute(sql, (name, command.folder))
            return answer
        is_same = tx.db.value(_CONTENT, (name, answer[0])) == tx.db.value(_CONTENT, (name, version))
        undo()  # Even the same definition can get a new version, or resume its schedules.
    if is_same and not old:
        return version, False
    return _refusal(f"{origin}, and this file or the files that it sends differ from it", tx, name)


def _other_origin(tx: RunTransaction, name: str, folder: str) -> str:
    """Says where the published version came from. Returns "" if `folder` may replace it."""
    if not (version := live_version(tx, name)):
        return ""
    if project := tx.db.value(_PROJECT, (name,)):
        return f"{name} v{version} belongs to the deployed project {project}"
    if (started_from := tx.db.value(_FOLDER, (name,))) == folder:
        return ""
    how = "applied" if started_from is None else "published from another folder"
    return f"{name} v{version} was {how}"


def _refusal(cause: str, tx: RunTransaction, name: str) -> Refusal:
    alone = "" if tx.db.value(_PROJECT, (name,)) else " or `grampus workflow apply`"
    return Refusal("conflict", f"{cause}. {_CURE}{alone}")
