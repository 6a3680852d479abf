"""Explains why a run or a task waits, from the state of the scheduler and of the run in the ledger.

Each reason names what has to change. The module does no I/O. The size of an explanation is limited:
long lists are shortened, and only the first tasks get their position in the queue.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from grampus.domain.cluster.lease import fence_of
from grampus.domain.flow.parking import MAX_KEPT, Parked
from grampus.domain.run import FINAL_RUN, FINAL_TASK, AttemptState, RunState, TaskState
from grampus.domain.user_action import UserAction
from grampus.ledger.runs.reason_codes import Code, Explanation, Reason, TaskExplanation
from grampus.ledger.runs.run_status import LastAttempt, RunStatus, TaskStatus
from grampus.ledger.runs.story import listed, span
from grampus.ledger.runs.views import ElementCounts, SubRunView, describe_elements, describe_failure
from grampus.scheduler.core.booking.members import is_member, live_members
from grampus.scheduler.core.inputs import LiveAttempt
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.waiting_reasons.booked import (
    cut_off_members,
    describe_members,
    gives_way,
    member_name,
)
from grampus.scheduler.core.waiting_reasons.elements import explain_held_elements
from grampus.scheduler.core.waiting_reasons.endpoints import answers, starts_again
from grampus.scheduler.core.waiting_reasons.other_dags import waiting_in_all_slots
from grampus.scheduler.core.waiting_reasons.other_worker import explain_elements
from grampus.scheduler.core.waiting_reasons.placement import explain_placement, is_retrying
from grampus.scheduler.core.waiting_reasons.pools import waits_for_rival, waits_for_turn
from grampus.scheduler.core.waiting_reasons.teams import explain_next_element
from grampus.scheduler.core.waiting_reasons.workers import MAX_NAMES, cannot_start, plural

#: Maximum number of tasks whose position in the queue is counted.
MAX_COUNTED_TASKS = 5


def explain(
    scheduler: Scheduler | None, status: RunStatus, now: int, doubt: str = ""
) -> Explanation:
    """Returns the reasons why a run and its tasks wait. `scheduler` is None on a server that does
    not lead. `now` is the wall time in ms, and `doubt` is the reason why its clock is not trusted,
    or ""."""
    run = status.run
    tasks = []
    for position, task in enumerate(status.tasks):
        reasons = tuple(_explain_task(scheduler, status, task, now, position < MAX_COUNTED_TASKS))
        # A wait has no `due` before the leader has looked at it.
        if doubt and task.waits_for and (task.due or 0) <= now:
            reasons += (_held_by_clock(doubt),)
        if task.call:
            reasons += (Reason(code="call", text=task.call),)
        tasks.append(TaskExplanation(task=task.name, state=task.state, reasons=reasons))
    return Explanation(
        run=run.id,
        workflow=run.workflow,
        state=run.state,
        reasons=tuple(_explain_run(scheduler, status, now, doubt)),
        tasks=tuple(tasks),
        tasks_left=status.tasks_left,
    )


# -- the run ------------------------------------------------------------------------------------


def _explain_run(
    scheduler: Scheduler | None, status: RunStatus, now: int, doubt: str
) -> Iterator[Reason]:
    run = status.run
    if run.state == RunState.QUEUED:
        yield _queued(status)
    elif run.state == RunState.PAUSED:
        yield Reason(code="run-paused", text=f"the run is {run.reason or 'paused'}")
    elif run.state == RunState.CANCELLING:
        yield _cancelling(status)
    elif run.state in FINAL_RUN:
        yield _finished(status)
    if run.late:
        yield Reason(code="late", text=f"the run {'was' if run.ended else 'is'} late: {run.late}")
    if status.event is not None:
        number, topic = status.event
        text = f"event {number} of {topic} started the run"
        yield Reason(code="event", text=text, since=run.created)
    if run.state in FINAL_RUN:
        return
    if scheduler is None:
        yield Reason(code="no-master", text="no scheduler runs on this server now: nothing starts")
    elif scheduler.stopping:
        yield Reason(code="stopping", text="the server is being stopped: it starts nothing more")
    else:
        yield from waiting_in_all_slots(scheduler, status)
    if status.expires is not None and run.state != RunState.CANCELLING:
        left = max(status.expires - now, 0)
        text = f"the run's own timeout passes in {span(left)}"
        if doubt and not left:
            text = f"the run's own timeout has passed by a clock that is doubted: {doubt}"
        yield Reason(code="run-timeout", text=text, until=status.expires)


def _queued(status: RunStatus) -> Reason:
    run, gate = status.run, status.gate
    if gate.paused:
        text = f"the run is queued: workflow {run.workflow} is paused"
        return Reason(code="workflow-paused", text=text, names=(run.workflow,))
    names = tuple(id for id, _ in status.active)
    active = [f"{id} ({state})" for id, state in status.active]
    behind = status.queued_before
    before = f"; {plural(behind, 'queued run')} before it" if behind else ""
    if status.alone and active:
        current = f"one run at a time, now {listed(active)}"
        text = f"the run is queued: its schedule's overlap lets {current}{before}"
        return Reason(code="overlap", text=text, names=names)
    text = f"the run is queued: {gate.reason(status.alone)}"
    if active:
        text += f": {'run' if gate.active == 1 else 'runs'} {listed(active)}"
    return Reason(code="queue-limit", text=text + before, names=names)


def _cancelling(status: RunStatus) -> Reason:
    run = status.run
    if run.cleaning:
        what = listed(list(run.cleaning), MAX_NAMES)
        verb = "which cleans up" if len(run.cleaning) == 1 else "which clean up"
        text = f"{run.reason}: waits for {what}, {verb}"
        action = UserAction("stop-cleanup", run.id)
        return Reason(code="cleanup", text=text, names=run.cleaning[:MAX_NAMES], action=action)
    own = [o for o in status.occupants if o.run == run.id]
    names = tuple(f"{o.task}/{o.attempt}" for o in own[:MAX_NAMES])
    runs = [task.sub_run.run for task in status.tasks if task.sub_run and not task.ended]
    if runs and not names:
        text = f"{run.reason}: waits for the end of {listed(runs, MAX_NAMES)}"
        return Reason(code="cancelling", text=text, names=tuple(runs[:MAX_NAMES]))
    what = listed(list(names)) if names else "its attempts"
    text = f"{run.reason}: waits until its workers say that nothing is left of {what}"
    return Reason(code="cancelling", text=text, names=names)


def _finished(status: RunStatus) -> Reason:
    run = status.run
    text = f"the run has {run.state}" if run.state == RunState.SUCCEEDED else f"it is {run.state}"
    bad = {state: count for state, count in run.counts.items() if state != TaskState.SUCCEEDED}
    counted = ", ".join(f"{count} {state}" for state, count in sorted(bad.items()))
    reason = run.reason
    if not reason and run.failure is not None and run.state == RunState.FAILED:
        reason = describe_failure(run.failure)
    why = ": ".join(part for part in (reason, counted) if part)
    current = f"{text}: {why}" if why else text
    return Reason(code="run-finished", text=current, since=run.ended)


# -- a task -------------------------------------------------------------------------------------


def _explain_task(
    scheduler: Scheduler | None, status: RunStatus, task: TaskStatus, now: int, count: bool
) -> Iterator[Reason]:
    if task.state in FINAL_TASK:
        text = f"{task.name} is {task.state}{f': {task.reason}' if task.reason else ''}"
        yield Reason(code="task-finished", text=text, since=task.ended)
        return
    yield from _explain_open_task(scheduler, status, task, now, count)
    if task.flow.because and not task.flow.is_deciding:
        code: Code = "cleanup" if task.flow.cleans else "handler"
        yield Reason(code=code, text=f"{task.name} {task.state} because {task.flow.because}")


def _explain_open_task(
    scheduler: Scheduler | None, status: RunStatus, task: TaskStatus, now: int, count: bool
) -> Iterator[Reason]:
    if task.is_uncalled:
        yield Reason(code="call", text=f"the workflow function hasn't called {task.name} yet")
    elif task.state == TaskState.RUNNING and task.elements is not None:
        yield _elements(task.elements)
        if scheduler is not None:
            yield from explain_held_elements(scheduler, status.run.id, task)
            yield from explain_elements(scheduler, status.run.id, task.index, now)
            yield from explain_next_element(scheduler, status.run.id, task.index, now)
    elif task.state == TaskState.RUNNING and task.sub_run is not None:
        yield _waits_for_run(task, task.sub_run)
    elif task.parking and task.parking[0] == Parked.SUSPENDED:
        text = (
            f"{task.name} is suspended and has no process. It continues when a call or timer ends"
        )
        yield Reason(code="suspended", text=text)
    elif task.state == TaskState.RUNNING:
        yield from _live_attempt(scheduler, status, task, now)
        if task.parking and task.parking[1]:
            yield _keeps_process(task.name, *task.parking)
    else:
        if task.flow.is_deciding:
            yield _deciding(task)
        elif task.state == TaskState.WAITING and task.waits:
            yield _waits_for_tasks(task)
        elif task.waits_for and task.approve is not None and task.due is not None:
            who = f" from {listed(list(task.approve.who))}" if task.approve.who else ""
            text = (
                f"{task.name} waits {task.waits_for.replace(':', f'{who}:', 1)} (expires in"
                f" {span(max(task.due - now, 0))}). To answer: grampus run approve {status.run.id}"
                f" {task.name}, or grampus run decline"
            )
            yield Reason(code="approval", text=text, until=task.due, names=task.approve.who)
            return
        elif task.waits_for and task.due is not None:
            text = f"{task.name} waits {task.waits_for}: {span(max(task.due - now, 0))} left"
            yield Reason(code="looking", text=text, until=task.due)
            return
        elif is_retrying(task, now):
            if task.handed_over:
                text = f"{task.name} waits without a process: {task.handed_over}"
                yield Reason(code="looking", text=text, until=task.due)
            elif task.gives_up is not None:
                yield _looking(task, task.gives_up, now)
            else:
                yield _retry(task, now) if task.endpoint is None else starts_again(task, now)
        if status.run.state == RunState.QUEUED or (
            status.run.state == RunState.PAUSED and task.gives_up is None
        ):
            text = f"the run is {status.run.state}: it starts nothing"
            yield Reason(code="run-waits", text=text)
        elif scheduler is None:
            yield Reason(
                code="no-master", text="no scheduler runs on this server now: nothing starts"
            )
        elif task.state != TaskState.WAITING and task.turns:
            yield from (waits_for_turn(*turn) for turn in task.turns[:MAX_NAMES])
        elif task.state != TaskState.WAITING and task.rival:
            yield waits_for_rival(task.rival)
        elif task.state != TaskState.WAITING:
            yield from explain_placement(scheduler, status, task, now, count)


def _keeps_process(name: str, state: Parked, why: str) -> Reason:
    text = f"{name} keeps its process while it waits, because {why}"
    if state == Parked.KEPT_IN_PLACE:
        text += (
            f". Its worker already has {MAX_KEPT} such processes, so other runs may have to wait"
        )
    return Reason(code="keeps-process", text=text)


def _held_by_clock(doubt: str) -> Reason:
    text = f"waits for a time are held back, like schedules: {doubt}"
    return Reason(code="looking", text=text, action=UserAction("trust-clock"))


def _elements(found: ElementCounts) -> Reason:
    text = describe_elements(found)
    if not found.open and found.done + found.failed == found.total:
        text += "; their results are being collected"
    return Reason(code="elements", text=text)


def _waits_for_run(task: TaskStatus, run: SubRunView) -> Reason:
    why = f": {run.reason}" if run.reason else ""
    text = f"{task.name} runs as {run.run} ({run.workflow}), which is {run.state}{why}"
    return Reason(code="sub-run", text=text, since=task.started, names=(run.run,))


def _deciding(task: TaskStatus) -> Reason:
    """Explains that the leader has not decided yet whether, or how, a task continues."""
    text = f"{task.name} may go on"
    if task.flow.because:
        text += f" because {task.flow.because}"
    what = "prepares it"
    if task.flow.condition:
        what = f"evaluates its condition {task.flow.condition}"
    return Reason(code="deciding", text=f"{text}: the leader {what}")


def _waits_for_tasks(task: TaskStatus) -> Reason:
    ups = [f"{up.task} ({up.state})" for up in task.upstream]
    more = task.waits - len(ups)
    if more > 0:
        ups.append(f"{more} more")
    names = tuple(up.task for up in task.upstream)
    if task.flow.cleans:
        verb = "is" if task.waits == 1 else "are"
        text = f"waits until {listed(ups, MAX_NAMES)} {verb} over: it cleans up {task.flow.cleans}"
        return Reason(code="cleanup", text=text, names=names)
    return Reason(code="upstream", text=f"waits for {listed(ups, MAX_NAMES)}", names=names)


def _retry(task: TaskStatus, now: int) -> Reason:
    assert task.due is not None
    why = f" ({task.reason.rstrip(': ')})" if task.reason else ""
    text = f"attempt {task.attempt} is due in {span(task.due - now)}{why}"
    return Reason(code="retry-due", text=text, until=task.due)


def _looking(task: TaskStatus, gives_up: int, now: int) -> Reason:
    assert task.due is not None
    text = f"{task.name}: {task.reason}"
    names: tuple[str, ...] = ()
    if task.last is not None:
        names = (task.last.worker,)
        ago = span(max(now - task.last.started, 0))
        text += f"; checked {ago} ago on {task.last.worker}"
    text += f", again in {span(task.due - now)}, gives up in {span(max(gives_up - now, 0))}"
    return Reason(code="looking", text=text, until=task.due, names=names)


def _live_attempt(
    scheduler: Scheduler | None, status: RunStatus, task: TaskStatus, now: int
) -> Iterator[Reason]:
    last = task.last
    assert last is not None
    worker = None if scheduler is None else scheduler.workers.get(last.session)
    members: list[LiveAttempt] = []
    if scheduler is not None:
        if (own := scheduler.live.get(last.session, {}).get(last.n)) and is_member(own):
            members = live_members(scheduler.attempts_of(own.run), task.index)
        yield from _unreachable_members(scheduler, status, task, members, now)
        yield from cut_off_members(scheduler, members)
        yield from gives_way(scheduler, task, last)
    if scheduler is not None and not members and (worker is None or not worker.connected):
        yield _unreachable(scheduler, worker, status, task, last, now)
    elif worker is not None and worker.trouble and last.state == AttemptState.STARTING:
        yield cannot_start([worker], task)
    if worker is not None and last.n in worker.stuck:
        text = (
            f"{task.name}/{last.attempt} cannot be killed: its processes on {last.worker} are still"
            " there long after KILL, as while a disk or a network file system does not respond."
            f"{' It keeps its slot until they are gone' if task.slots else ''}"
        )
        yield Reason(code="unkillable", text=text, names=(last.worker,))
    if last.state == AttemptState.STARTING:
        if worker is not None and (what := worker.preparing.get(last.n)):
            ago = span(max(now - last.started, 0))
            text = f"{task.name}/{last.attempt} was given to {last.worker} {ago} ago: {what}"
            yield Reason(code="environment", text=text, since=last.started, names=(last.worker,))
            return
        if scheduler is not None and worker is not None and task.endpoint is None:
            live = scheduler.live.get(worker.session, {})
            before = sum(attempt.slots for n, attempt in live.items() if n < last.n)
            if before + task.slots > worker.slots:
                yield _given_ahead(status, worker, task, last, now)
                return
        ago = span(max(now - last.started, 0))
        text = f"{task.name}/{last.attempt} was given to {last.worker} {ago} ago"
        yield Reason(code="starting", text=text, since=last.started, names=(last.worker,))
        return
    if worker is not None and worker.connected and last.n not in worker.stuck:
        yield from _being_stopped(status, task, last, now)
    if task.endpoint is not None:
        yield answers(task, last, now)
        return
    if worker is not None and (what := worker.preparing.get(last.n)):
        text = f"{task.name}/{last.attempt} has ended on {last.worker}, but {what}"
        yield Reason(code="storage", text=text, names=(last.worker,))
        return
    since = last.running or last.started
    names: tuple[str, ...] = (last.worker,)
    missing = ""
    if scheduler is not None and members:
        names, missing = describe_members(scheduler, task, members)
    where = listed(list(names), MAX_NAMES)
    text = f"{task.name}/{last.attempt} runs on {where} for {span(max(now - since, 0))}{missing}"
    if task.is_waiter:
        text += f", without a slot: {task.handed_over or 'it waits for its condition'}"
    yield Reason(code="running", text=text, since=since, names=names[:MAX_NAMES])


def _unreachable_members(
    scheduler: Scheduler, status: RunStatus, task: TaskStatus, members: list[LiveAttempt], now: int
) -> Iterator[Reason]:
    assert task.last is not None
    placed = ((each, scheduler.workers[each.session]) for each in members)
    for member, worker in [pair for pair in placed if not pair[1].connected][:MAX_NAMES]:
        named = replace(task, name=member_name(task, member))
        last = replace(task.last, session=member.session, n=member.n, worker=worker.name)
        yield _unreachable(scheduler, worker, status, named, last, now)


def _being_stopped(
    status: RunStatus, task: TaskStatus, last: LastAttempt, now: int
) -> Iterator[Reason]:
    """Explains that an attempt is being ended. SIGTERM is sent on cancellation and at the timeout
    of the attempt, SIGKILL after the grace period."""
    name, since, why = f"{task.name}/{last.attempt}", task.flow.ending, ""
    if last.running is not None and task.timeout is not None:
        late = last.running + task.timeout
        if late <= now and (since is None or late < since):
            since, why = late, f"has had its timeout of {span(task.timeout)}, and "
    if since is None:
        return
    kill = since + task.grace
    text = f"{name} {why}was asked to end (TERM) {span(max(now - since, 0))} ago"
    if now < kill:
        text += f": it has {span(kill - now)} of its grace period left, then it is killed"
    else:
        text += (
            ": its grace period is over and it is being killed; waits until all its processes are"
            " gone and any output is uploaded"
        )
    until = kill if now < kill else None
    yield Reason(code="ending", text=text, since=since, until=until, names=(last.worker,))


def _unreachable(
    scheduler: Scheduler,
    worker: WorkerCapacity | None,
    status: RunStatus,
    task: TaskStatus,
    last: LastAttempt,
    now: int,
) -> Reason:
    since = None if worker is None else worker.unreachable_since
    for_long = "" if since is None else f" for {span(max(now - since, 0))}"
    text = f"{task.name}/{last.attempt} may run on: its worker {last.worker} is silent{for_long}. "
    over = scheduler.lease_end(last.session, last.n)
    ended = task.flow.ending is not None
    if over is None:
        text += "It is ended" if ended else "It is kept, and continues"
        text += " when the worker is back"
    else:
        text += "It is given up" if ended else "It starts elsewhere"
        fence = _lease_fence(scheduler.leases.lease(last.session, last.n), over, now)
        text += f" when its lease ends in {span(max(over - now, 0))}; {fence}"
    is_long = over is None or over - now > 60_000
    return Reason(
        code="worker-silent",
        text=text,
        since=since,
        until=over,
        names=(last.worker,),
        action=UserAction("declare-lost", status.run.id, task.name) if is_long else None,
    )


def _lease_fence(lease: int, over: int, now: int) -> str:
    """Describes how the warden ends the attempt if it cannot reach a server either."""
    fence, left = fence_of(lease), over - now
    if (term := left - lease + fence.term) > 0:
        return f"before that, its machine (if still up) asks it to stop (TERM in {span(term)})"
    if (kill := left - lease + fence.kill) > 0:
        return (
            f"its machine (if still up) has asked it to stop (TERM), and kills it in {span(kill)}"
        )
    return "if its machine is still up, it has stopped the attempt by now"


def _given_ahead(
    status: RunStatus, worker: WorkerCapacity, task: TaskStatus, last: LastAttempt, now: int
) -> Reason:
    before = [
        o for o in status.occupants if o.slots and o.session == worker.session and o.n < last.n
    ]
    holders = [f"{o.run}/{o.task}" for o in before]
    by = f", behind {listed(holders, MAX_NAMES)}" if holders else ""
    text = (
        f"{task.name}/{last.attempt} was given to {worker.name} {span(max(now - last.started, 0))}"
        f" ago, ahead of a free slot: it waits there for one{by}, and is given back if that lasts"
    )
    names = tuple(holders[:MAX_NAMES])
    return Reason(code="given-ahead", text=text, since=last.started, names=names)
