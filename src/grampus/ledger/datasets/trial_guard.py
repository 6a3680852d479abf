"""Refuses the requests of a trial's task that would make other runs write the real datasets.

The runs that a trial creates get its private versions. But a run that exists already keeps the real
ones, and so do the runs of a backfill, which the leader creates. A trial can't continue a real run
privately either, because every later repair of that run would then be private too.

What passes is marked (`trial_effects.py`), because its tasks could still write through the client.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from grampus.ledger.following.commands import FireFollower
from grampus.ledger.runs.apply.datasets.trial_effects import forget_deleted_backfills, record_cause
from grampus.ledger.runs.apply.datasets.trials import (
    find_writing_follower,
    find_written,
    trial_of_actor,
)
from grampus.ledger.runs.apply.transaction import Handler, RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.dataset_rows import trial_of
from grampus.ledger.runs.events import RunRetried, RunSubmitted

#: `again` changes when the failed ticks of a backfill are retried.
_BACKFILLS = """
SELECT id, again, workflow, version, dependents FROM backfill WHERE state = 'RUNNING' ORDER BY id
"""
_FOLLOWED_RUN = """
SELECT d.run FROM follower_name n CROSS JOIN data d ON d.name = n.name
WHERE n.schedule = ? AND d.revision = ? ORDER BY n.name
"""


def guard_real_data(handler: Handler, tx: RunTransaction, command: Any) -> object:
    """Calls `handler`, and undoes the command afterward if it is refused, because only its handler
    knows what it starts."""
    events, backfills = len(tx.batch.events), set(tx.db.query(_BACKFILLS))
    if not trial_of_actor(tx):
        answer = handler(tx, command)
        _mark_backfills(tx, backfills)
        return answer
    with tx.savepoint() as undo:
        answer = handler(tx, command)
        started = _mark_backfills(tx, backfills)
        started += _real_reruns(tx, tx.batch.events[events:])
        for workflow, version, starts_followers in started:
            if dataset := find_written(tx, workflow, version):
                why = f"which writes dataset {dataset}"
            elif starts_followers and (found := find_writing_follower(tx, workflow)):
                why = f"whose follower {found[0]} writes dataset {found[1]}"
            else:
                continue
            undo()
            text = (
                f"a trial never changes the real data, so it can't rerun or backfill {workflow},"
                f" {why}. Start a new run instead, or publish the workflow that sends this request"
            )
            return Refusal("conflict", text)
    return answer


def _mark_backfills(tx: RunTransaction, before: set[Any]) -> list[tuple[str, int, bool]]:
    """Records who has started or continued backfills, and returns those like `_real_reruns`."""
    started = [row for row in tx.db.query(_BACKFILLS) if row not in before]
    for row in started:
        record_cause(tx, row[0], tx.actor.run if tx.actor is not None else "")
    return [row[2:] for row in started]


def _real_reruns(tx: RunTransaction, events: Iterable[object]) -> Iterator[tuple[str, int, bool]]:
    """Yields the workflow and version of each rerun of a real run, and whether it has a tick."""
    for event in events:
        match event:
            case RunRetried(run=run) | RunSubmitted(source=str(run)) if not trial_of(tx.db, run):
                has_tick = tx.db.one("SELECT 1 FROM run_tick WHERE run = ?", (run,)) is not None
                yield event.workflow, event.version, has_tick


def mark_follower(tx: RunTransaction, command: FireFollower) -> None:
    """Passes the mark of the followed run on to the run that `command` has created."""
    sql = "SELECT run FROM tick WHERE workflow = ? AND tick = ?"
    followed = tx.db.value(_FOLLOWED_RUN, (command.schedule, command.revision))
    record_cause(tx, tx.db.value(sql, (command.schedule, command.tick)), followed or "")


def forget_marks(tx: RunTransaction) -> None:
    """Deletes the marks of deleted backfills."""
    forget_deleted_backfills(tx.db)
