"""Applies a list of definitions within one savepoint.

Each member goes through the complete handler of its own command, so it has the same checks and
effects as when it is applied alone.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from grampus.ledger.commands import Refusal
from grampus.ledger.publishing.commands import (
    Member,
    PublishAll,
    StagePart,
    SubmitTrialGroup,
    TrialGroup,
)
from grampus.ledger.runs.apply.rows.callee_rows import bind_versions
from grampus.ledger.runs.apply.runs import find_repeated
from grampus.ledger.runs.apply.transaction import Handler, RunTransaction
from grampus.ledger.runs.apply.workflows.start_checks import MAX_DEPTH, check_starts, started_by
from grampus.ledger.runs.commands import SubmitTrial
from grampus.ledger.runs.file_dates import date_newcomers

#: Time after which parts are deleted whose `PublishAll` never came, in ms.
STAGED_LIFE_MS = 600_000
MAX_STAGED_PARTS = 1_024


def stage_part(tx: RunTransaction, command: StagePart) -> str | Refusal:
    _delete_abandoned(tx, command.at)
    if tx.db.value("SELECT count(*) FROM staged_part") >= MAX_STAGED_PARTS:
        return Refusal("too-many", "too many definitions are being applied at once")
    tx.db.execute(
        "INSERT OR REPLACE INTO staged_part (id, number, at, data) VALUES (?, ?, ?, ?)",
        (command.id, command.number, command.at, command.data),
    )
    return "staged"


def take_parts(tx: RunTransaction, at: int, id: str, count: int, rest: bytes) -> bytes | Refusal:
    """Deletes the `count` staged parts of a command, and returns them joined with its own data."""
    parts = tx.db.query("SELECT data FROM staged_part WHERE id = ? ORDER BY number", (id,))
    tx.db.execute("DELETE FROM staged_part WHERE id = ?", (id,))
    _delete_abandoned(tx, at)
    if len(parts) != count:
        return Refusal("forgotten", "a part of the definitions was not stored")
    return b"".join([*(data for (data,) in parts), rest])


def publish_all(
    tx: RunTransaction,
    command: PublishAll,
    decoder: msgspec.msgpack.Decoder[Any],
    apply: Handler,
) -> list[object] | Refusal:
    data = take_parts(tx, command.at, command.id, command.staged, command.data)
    if isinstance(data, Refusal):
        return data
    members = decoder.decode(data)
    with tx.savepoint() as undo:
        answers = apply_members(tx, members, apply)
        if command.dry_run or any(isinstance(answer, Refusal) for answer in answers):
            undo()
    return [each.reason if isinstance(each, Refusal) else list(each) for each in answers]


def apply_members(tx: RunTransaction, members: Sequence[Member], apply: Handler) -> list[Any]:
    """Returns the answer to each member. The order of the members does not decide which of them
    are refused."""
    answers: list[Any] = [None] * len(members)
    todo = list(range(len(members)))
    starting = set[str]()  # The members that start other workflows.
    # A member can form a circle with a version that a later member replaces, so it is tried again.
    # Each round settles at least one more level of workflows that start workflows.
    for _ in range(MAX_DEPTH + 1):
        for index in todo:
            member = members[index]
            answers[index] = apply(tx, member)
            if not isinstance(answer := answers[index], Refusal):
                if started_by(tx.definition(member.name, answer[0])):
                    starting.add(member.name)
        refused = [index for index in todo if isinstance(answers[index], Refusal)]
        if len(refused) in (0, len(todo)):
            break
        todo = refused
    # A later member can make the chain of starts below an earlier one too long.
    for index, member in enumerate(members):
        if member.name in starting and not isinstance(answer := answers[index], Refusal):
            answers[index] = check_starts(tx, tx.definition(member.name, answer[0])) or answer
    if not any(isinstance(x, Refusal) for x in answers):
        bind_versions(tx, {m.name: a[0] for m, a in zip(members, answers, strict=True)}, starting)
        date_newcomers(tx.db, {m.name: a for m, a in zip(members, answers, strict=True)})
    return answers


def _delete_abandoned(tx: RunTransaction, at: int) -> None:
    tx.db.execute("DELETE FROM staged_part WHERE at < ?", (at - STAGED_LIFE_MS,))


def submit_trial_group(tx: RunTransaction, command: SubmitTrialGroup) -> object:
    data = take_parts(tx, command.at, command.id, command.staged, command.data)
    if isinstance(data, Refusal):
        return data
    group = msgspec.msgpack.decode(data, type=TrialGroup)
    if (known := find_repeated(tx, group.trial.run, group.trial.request)) is not None:
        return known
    with tx.savepoint() as undo:
        for each in (*group.callees, group.trial):
            if isinstance(answer := tx.handle(SubmitTrial, each), Refusal):
                undo()
                break
    return answer
