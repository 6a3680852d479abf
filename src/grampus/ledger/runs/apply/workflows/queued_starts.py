"""Creates runs that must not be skipped, because they belong to events or to successes of other
workflows."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.schedules.schedule_names import find_schedule
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.overlap import CAN_OVERLAP, Overlapping, alone_of
from grampus.ledger.runs.apply.progress import check_queue
from grampus.ledger.runs.apply.runs import cancel_oldest, create_run, find_free_id, find_repeated
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.schedules import (
    MAX_QUEUED_RUNS,
    Outcome,
    cancel_overlapping,
    count_queued,
)
from grampus.ledger.runs.commands import SubmitRun


def start_or_queue(
    tx: RunTransaction,
    submit: SubmitRun,
    schedule: str,
    *,
    planned: bool = False,
    event: tuple[int, str] | None = None,
    group: str = "",
) -> Outcome | Refusal:
    """Creates the run of a schedule, and queues it if its `overlap` requires that. `planned` and
    `event` go to `create_run`. For an event with a `group`, the caller applies `overlap`.

    Returns a Refusal while too many runs are queued. Then the event or success has to wait, too."""
    workflow = submit.workflow
    submit = replace(submit, run=find_free_id(tx, submit.run, submit.request))
    known = find_repeated(tx, submit.run, submit.request)
    if isinstance(known, Refusal):
        return Outcome("failed", known.reason)
    if known is not None:
        return Outcome("run", "", submit.run)
    queued = count_queued(tx, workflow)
    if queued >= MAX_QUEUED_RUNS:
        return Refusal("too-many", f"{queued} runs of {workflow} are queued")
    waiting = check_queue(tx, workflow)
    if waiting.refusal:
        return Outcome("skipped", waiting.refusal)
    graph = tx.graph(workflow, submit.version)
    definition = find_schedule(graph.workflow, schedule)
    assert definition is not None
    others = Overlapping(schedule, CAN_OVERLAP)
    if group:
        tx.db.execute("INSERT INTO event_group_run VALUES (?, ?, ?)", (submit.run, schedule, group))
    elif definition.overlap == "cancel_old":
        cancel_overlapping(tx, submit.at, others, submit.run)
        waiting = check_queue(tx, workflow)
    alone = 0 if group or definition.overlap == "allow" else alone_of(schedule)
    reason = waiting.reason
    if alone and not reason and (busy := others.find_unfinished(tx)):
        reason = f"overlap: waits for run {busy[0]}"
    create_run(
        tx, submit, graph, reason, planned=planned, alone=alone, schedule=schedule, event=event
    )
    if waiting.reason and waiting.cancel_oldest:
        cancel_oldest(tx, submit.at, workflow, submit.run)
    return Outcome("run", reason, submit.run)
