"""Explains how the quota of its team, and the turns of others, delay a task."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.flow.elements import task_index
from grampus.domain.resources.booking import WHOLE_GPU
from grampus.ledger.runs.reason_codes import Reason
from grampus.scheduler.core.inputs import ReadyTask
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.waiting_reasons.workers import plural


def explain_next_element(scheduler: Scheduler, run: str, index: int, now: int) -> Iterator[Reason]:
    """Explains the first waiting element of a `map`."""
    for task in scheduler.queue.of_run(run):
        if task_index(task.index) == index and not task.is_delayed(now):
            yield from waits_for_quota(scheduler, task)
            yield from takes_turns(scheduler, task)
            return


def waits_for_quota(scheduler: Scheduler, task: ReadyTask) -> Iterator[Reason]:
    teams = scheduler.teams
    for charge in teams.charges(task):
        owner, kind = charge.account
        unit, noun = (1, "slot") if kind == "slots" else (WHOLE_GPU, "GPU")
        first = teams.kept_for.get(charge.account)
        text = f"{owner} has a quota of {plural(charge.limit // unit, noun)}"
        needs = f"this task needs {charge.amount / unit:g}"
        if kind == "slots" and owner in teams.waiting:
            text = (
                f"the servers are short of disk space, and {owner} has far more files there than"
                " other teams. Delete some of its runs, datasets or models (grampus run delete"
                " --workflow NAME), and its tasks start again within minutes"
            )
        elif charge.amount > charge.limit:
            text += f", but {needs}. An admin can raise it: grampus quota set '{owner}' --{kind} N"
        elif not teams.fits(charge):
            text += f" and is using {teams.used[charge.account] / unit:g}; {needs}"
        elif first and scheduler.queue.is_before((first.run, first.index), (task.run, task.index)):
            text += ", and what is left of it is kept for a larger task that is ahead"
        else:
            continue
        yield Reason(code="quota", text=text, names=(owner,))


def waits_for_isolation(group: str) -> Reason:
    text = (
        f"isolation is required, and no available worker of group {group} has the level full. An"
        " admin sees what is missing with: grampus cluster isolation"
    )
    return Reason(code="no-worker", text=text, names=(group,))


def takes_turns(scheduler: Scheduler, task: ReadyTask) -> Iterator[Reason]:
    """Other owners are not named, because the reader may have no right to see them."""
    others = {
        each.owner
        for each in scheduler.queue.first_tasks()
        if (each.group, each.standing[:2]) == (task.group, task.standing[:2])
    } - {task.owner}
    if others:
        who = "another team or user" if len(others) == 1 else f"{len(others)} other teams or users"
        rule = "" if scheduler.teams.shares is None else ": whoever holds least goes first"
        yield Reason(
            code="behind-others", text=f"takes turns with {who} in group {task.group}{rule}"
        )
    if task.own_priority:
        text = (
            f"its priority above {task.priority} only orders the tasks of {task.owner}. An admin"
            " can grant more: grampus quota set PATTERN --priority N"
        )
        yield Reason(code="quota", text=text, names=(task.owner,))
    elif task.excess_priority:
        asked = task.priority + task.excess_priority
        text = f"the quota of {task.owner} lowers its priority from {asked} to {task.priority}"
        yield Reason(code="quota", text=text, names=(task.owner,))
