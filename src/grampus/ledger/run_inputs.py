"""Wrappers for subjects that store something for each run, such as the versions of its notes."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import Any

from grampus.ledger.backfills.commands import FireBackfill
from grampus.ledger.backfills.repair_commands import FireRepair
from grampus.ledger.following.commands import FireFollower
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import (
    DeleteRun,
    FireTick,
    Retain,
    RetryRun,
    SubmitRun,
    SubmitTrial,
)
from grampus.ledger.runs.events import RunRetried, RunSubmitted
from grampus.ledger.runs.flow_commands import DecideTasks, SubmitPart
from grampus.ledger.runs.graph import Graph
from grampus.ledger.subject import Wrap, after, on_events

#: Commands that start a round of the run that they name. `FireEvent` belongs to a later subject.
STARTING = (
    SubmitRun, SubmitTrial, SubmitPart, FireTick, RetryRun, FireBackfill, FireRepair, FireFollower,
)  # fmt: skip

Step = Callable[[RunTransaction, str], None]


def after_start(keep: Step, is_needed: Callable[[Graph], object], *commands: type[Any]) -> Wrap:
    """Calls `keep` with the run that the command names, which may not exist."""

    @wraps(keep)
    def step(tx: RunTransaction, command: Any, answer: object) -> None:
        if isinstance(command, SubmitRun):
            # Submits are frequent and most workflows need nothing, so this check needs no query.
            graph = tx.find_graph(command.workflow, command.version)
            if graph is None or not is_needed(graph):
                return
        keep(tx, command.run)

    return after(step, *commands)


def after_start_by_task(keep: Step) -> Wrap:
    """Calls `keep` with each run that a task starts or retries."""

    @wraps(keep)
    def step(tx: RunTransaction, events: list[object]) -> None:
        for event in events:
            if isinstance(event, RunSubmitted | RunRetried):
                keep(tx, event.run)

    return on_events(step, DecideTasks)


def after_deletion(forget: Step) -> Wrap:
    """Calls `forget` with each run that may have been deleted."""

    @wraps(forget)
    def step(tx: RunTransaction, command: DeleteRun | Retain, answer: Any) -> None:
        for run in [command.run] if isinstance(command, DeleteRun) else answer:
            forget(tx, run)

    return after(step, DeleteRun, Retain)
