"""Starts a repair together with the backfills that rerun its dependents."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from grampus.ledger.backfills import repair_rows
from grampus.ledger.backfills.apply import answer_without_start, insert_backfill
from grampus.ledger.backfills.commands import StartRepair
from grampus.ledger.commands import Refusal
from grampus.ledger.dependents.commands import (
    DependentTick,
    WithDependents,
)
from grampus.ledger.runs.apply.runs import find_repeated
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import RetryRun
from grampus.ledger.runs.flow_commands import SubmitPart
from grampus.ledger.windows.commands import WithWindows


def apply_with_dependents(tx: RunTransaction, command: WithDependents) -> object:
    inner = command.command
    answer: object = None
    match inner.command if isinstance(inner, WithWindows) else inner:
        case StartRepair(backfill=cause) as start:
            answer = answer_without_start(tx, start)
        case SubmitPart(run=cause, request=request):
            answer = find_repeated(tx, cause, request)
        case RetryRun(run=cause):
            pass
        case _:
            return Refusal("conflict", "only a rerun has dependents")
    if answer is not None:
        return answer
    if refusal := refuse_any(tx, [start for start, _ in command.backfills], len(command.backfills)):
        return refusal
    answer = tx.apply(inner)
    if isinstance(answer, Refusal):
        return answer
    for start, ticks in command.backfills:
        start_listed(tx, start, ticks, cause)
    return answer


def refuse_any(tx: RunTransaction, starts: Sequence[StartRepair], others: int) -> Refusal | None:
    for start in starts:
        found = answer_without_start(tx, start, others)
        if isinstance(found, Refusal):
            return found
        if found is not None:
            text = f"{found[0]} is still rerunning {start.workflow}. Wait until it ends, or run"
            return Refusal("conflict", f"{text}: grampus backfill cancel {found[0]}")
    return None


def start_listed(
    tx: RunTransaction, start: StartRepair, ticks: Sequence[DependentTick], cause: str
) -> None:
    """Its range may overlap that of its cause, if a workflow waits for its own earlier ticks."""
    insert_backfill(tx, start)
    repair_rows.set_cause(tx.db, cause, start.backfill)
    tx.db.executemany(
        "INSERT INTO backfill_dependent VALUES (?, ?, ?, ?, ?, ?)",
        [
            (start.backfill, t.tick, t.run, t.tasks, msgspec.json.encode(t.needs), t.is_started)
            for t in ticks
        ],
    )
