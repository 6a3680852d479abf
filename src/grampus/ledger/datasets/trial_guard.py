"""Refuses the requests of a trial's task that would make other runs write the real datasets.

The runs that a trial creates get its private versions. But a run that exists already keeps the real
ones, and so do the runs of a backfill, which the leader creates.
"""

from __future__ import annotations

from typing import Any

from grampus.ledger.apply_versions import DATASET_VERSION
from grampus.ledger.backfills.commands import (
    StartBackfill,
    StartRepair,
    StartReverseBackfill,
    SteerBackfill,
)
from grampus.ledger.dependents.commands import RepairOutdated, WithDependents
from grampus.ledger.runs.apply.datasets.trials import find_written
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal, RetryRun
from grampus.ledger.runs.dataset_rows import trial_of
from grampus.ledger.runs.events import RunRetried
from grampus.ledger.subject import Handler, Handlers, Subject, around

#: `again` changes when the failed ticks of a backfill are retried.
_BACKFILLS = "SELECT id, again, workflow, version FROM backfill WHERE state = 'RUNNING' ORDER BY id"


def guard_real_data(handler: Handler, tx: RunTransaction, command: Any) -> object:
    """Undoes the command afterward, because only its handler knows what it sets going."""
    if tx.actor is None or not trial_of(tx.db, tx.actor.run):
        return handler(tx, command)
    events, backfills = len(tx.batch.events), set(tx.db.query(_BACKFILLS))
    with tx.savepoint() as undo:
        answer = handler(tx, command)
        started = [row[2:] for row in tx.db.query(_BACKFILLS) if row not in backfills]
        started += [
            (event.workflow, event.version)
            for event in tx.batch.events[events:]
            if isinstance(event, RunRetried) and not trial_of(tx.db, event.run)
        ]
        for workflow, version in started:
            if dataset := find_written(tx, workflow, version):
                undo()
                text = (
                    f"a trial never changes the real data, so it can't rerun or backfill"
                    f" {workflow}, which writes dataset {dataset}. Start a new run instead, or"
                    " publish the workflow that sends this request"
                )
                answer = Refusal("conflict", text)
                break
    return answer


def guard_dependents(handlers: Handlers, tx: RunTransaction, command: WithDependents) -> object:
    return guard_real_data(handlers[WithDependents], tx, command)


_REPEATING = (
    RetryRun, StartBackfill, StartReverseBackfill, StartRepair, SteerBackfill, RepairOutdated,
)  # fmt: skip
TRIAL_GUARD = Subject(DATASET_VERSION, wraps=[around(guard_real_data, *_REPEATING)])
#: That command starts the backfills of the dependents without their handlers.
TRIAL_GUARD_OF_DEPENDENTS = Subject(DATASET_VERSION, extends={WithDependents: guard_dependents})
