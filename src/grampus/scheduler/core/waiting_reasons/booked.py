"""Describes running gangs, and attempts that have to give up their room."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.flow.elements import element_number
from grampus.ledger.runs.reason_codes import Reason
from grampus.ledger.runs.run_status import LastAttempt, TaskStatus
from grampus.ledger.runs.story import listed
from grampus.scheduler.core.inputs import LiveAttempt
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.waiting_reasons.workers import MAX_NAMES


def member_name(task: TaskStatus, member: LiveAttempt) -> str:
    return f"{task.name}.{element_number(member.index) or 0}"


def cut_off_members(scheduler: Scheduler, members: list[LiveAttempt]) -> Iterator[Reason]:
    """Names the members that can't connect to others."""
    placed = ((each.n, scheduler.workers[each.session]) for each in members)
    found = [(worker.name, worker.unreached[n]) for n, worker in placed if n in worker.unreached]
    for name, text in found[:MAX_NAMES]:
        yield Reason(code="not-answering", text=f"on {name}, {text}", names=(name,))


def describe_members(
    scheduler: Scheduler, task: TaskStatus, members: list[LiveAttempt]
) -> tuple[tuple[str, ...], str]:
    """Returns the workers of the live members, and a remark if other members have ended."""
    workers = tuple(scheduler.workers[each.session].name for each in members)
    needs = members[0].needs
    assert needs is not None
    if len(members) == needs.nodes:
        return workers, ""
    left = listed([member_name(task, each) for each in members], MAX_NAMES)
    ended = needs.nodes - len(members)
    verb = "has" if ended == 1 else "have"
    return workers, f": {ended} of {needs.nodes} members {verb} ended, and it waits for {left}"


def gives_way(scheduler: Scheduler, task: TaskStatus, last: LastAttempt) -> Iterator[Reason]:
    """Explains that an attempt is preempted, or that its gang stops."""
    live = scheduler.live.get(last.session, {}).get(last.n)
    if live is None or not live.stopping or task.flow.ending is not None:
        return
    if live.notice:
        why = "is preempted: it ends when its notice is over, and goes back into the queue"
    else:
        why = f"is ending: {task.reason or 'its members are stopping'}"
    yield Reason(code="ending", text=f"{task.name}/{last.attempt} {why}", names=(last.worker,))
