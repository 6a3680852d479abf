"""Explains why a task that is due has not been placed on a worker.

It checks the same conditions as `place_group` and as the ledger when it applies a start, in the
same order.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from grampus.domain.airflow.tasks import run_limit_of
from grampus.domain.datasets.claims import dataset_of
from grampus.domain.flow.calls import DRIVERS_PER_DEPTH
from grampus.domain.run import TaskState
from grampus.ledger.runs.reason_codes import Reason
from grampus.ledger.runs.run_status import RunStatus, TaskStatus
from grampus.ledger.runs.story import listed, span
from grampus.scheduler.core.booking.selection import first_cohort
from grampus.scheduler.core.inputs import PartialLine, ReadyTask
from grampus.scheduler.core.placement.environment_placement import with_environment
from grampus.scheduler.core.placement.placement import (
    WorkerCapacity,
    able_workers,
    is_waiter,
    with_definitions,
    with_jupyter,
)
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.waiting_reasons.endpoints import waits_for_room
from grampus.scheduler.core.waiting_reasons.homes import waits_for_home
from grampus.scheduler.core.waiting_reasons.other_worker import waits_for_other_worker
from grampus.scheduler.core.waiting_reasons.pools import waits_for_places
from grampus.scheduler.core.waiting_reasons.room import (
    cannot_be_placed,
    holds_of,
    no_room,
    with_room,
)
from grampus.scheduler.core.waiting_reasons.teams import (
    takes_turns,
    waits_for_isolation,
    waits_for_quota,
)
from grampus.scheduler.core.waiting_reasons.workers import (
    MAX_NAMES,
    all_silent,
    cannot_start,
    draining,
    no_jupyter,
    no_worker,
    plural,
    secrets_locked,
    too_old,
    unavailable_reason,
)


def is_retrying(task: TaskStatus, now: int) -> bool:
    """Returns True if the task waits for the time of its next attempt."""
    return task.state == TaskState.RETRYING and task.due is not None and task.due > now


def explain_placement(
    scheduler: Scheduler, status: RunStatus, task: TaskStatus, now: int, count: bool
) -> Iterator[Reason]:
    """Explains the placement of the task as if it were due now."""
    if (status.run.id, task.index, task.attempt) in scheduler.proposed_starts:
        text = f"{task.name}/{task.attempt} is about to start: its start is being committed"
        yield Reason(code="starting", text=text)
        return
    if scheduler.stopping:
        yield Reason(code="stopping", text="the server is being stopped: it starts nothing more")
        return
    task = replace(
        task, environment=scheduler.teams.environment_of(status.run.id, task.environment)
    )
    group = [worker for worker in scheduler.workers.values() if worker.group == task.group]
    connected = [worker for worker in group if worker.connected]
    available = [worker for worker in connected if not (worker.trouble or worker.draining)]
    entry = scheduler.queue.find(status.run.id, task.index)
    if entry and (limits := list(waits_for_quota(scheduler, entry))):
        yield from limits
    elif not group:
        yield no_worker(scheduler, task)
    elif not connected:
        yield all_silent(group, task, now)
    elif not available:
        troubled = [worker for worker in connected if worker.trouble and not worker.draining]
        yield cannot_start(troubled, task) if troubled else draining(group, connected, task)
    elif not (available := with_definitions(available, task.definitions)):
        yield too_old(group, task)
    elif (
        entry and entry.home and not (available := [w for w in available if w.has_home(entry.home)])
    ):
        yield waits_for_home(scheduler.homes.places[entry.home], task.group)
    elif (
        entry
        and entry.needs_isolation
        and not (available := [w for w in available if w.isolates_fully])
    ):
        yield waits_for_isolation(task.group)
    elif task.secrets and scheduler.secrets_locked:
        yield secrets_locked()
    elif task.endpoint is not None and not _meets_booked(scheduler, entry, available):
        reason = waits_for_room(group, available, task, task.endpoint)
        if reason.code == "starting" and entry and not with_room(scheduler, entry, available):
            yield from no_room(scheduler, entry, available, now)
        elif reason.code != "starting" or not is_retrying(task, now):
            yield reason
    elif task.notebook and not (available := with_jupyter(available, group)):
        yield no_jupyter(group, task)
    elif task.spark and not (
        available := able_workers(available, PartialLine(task.group, task.spark, task.notebook))
    ):
        yield _no_spark(task, task.spark)
    elif task.slots > max(worker.slots for worker in available):
        yield _too_big(group, available, task)
    elif entry and entry.books and (never := cannot_be_placed(scheduler, task, entry, available)):
        yield never
    elif full := waits_for_places(scheduler.pools, scheduler.queue, status, task):
        yield from full
        if not is_retrying(task, now):
            yield from _others_before(scheduler, status, task, count)
    elif entry and (detour := waits_for_other_worker(scheduler, entry, now)):
        yield detour
    elif entry and entry.books:
        if not is_retrying(task, now):
            yield from _booked(scheduler, status, task, entry, available, now, count)
    elif (
        entry
        and entry.depth
        and all(w.drivers[entry.depth] >= DRIVERS_PER_DEPTH for w in available)
    ):
        text = (
            f"each worker of group {task.group} already runs {DRIVERS_PER_DEPTH} dynamic workflows"
        )
        yield Reason(code="drivers-full", text=text, names=(task.group,))
    elif entry and is_waiter(entry) and all(w.waiters >= w.max_waiters for w in available):
        count_text = f"{sum(w.waiters for w in available)} sensors and triggers"
        text = f"group {task.group} already runs {count_text}, which is the limit of its workers"
        text += ". This one starts when another ends or has had its turn. Add a worker for more"
        yield Reason(code="no-free-slot", text=text, names=(task.group,))
    elif task.environment and not (having := with_environment(available, task.environment)):
        yield _no_environment(available, task, now)
    elif not is_retrying(task, now):
        able = having if task.environment else available
        yield from _queue_position(scheduler, status, able, task, count)


def _meets_booked(
    scheduler: Scheduler, entry: ReadyTask | None, available: list[WorkerCapacity]
) -> bool:
    """Returns True if an endpoint is booked, or competes with tasks that are."""
    live = (each for w in available for each in scheduler.live.get(w.session, {}).values())
    return entry is not None and (entry.needs is not None or any(each.needs for each in live))


def _booked(
    scheduler: Scheduler,
    status: RunStatus,
    task: TaskStatus,
    entry: ReadyTask,
    available: list[WorkerCapacity],
    now: int,
    count: bool,
) -> Iterator[Reason]:
    needs, roomy = entry.booked_line.needs, with_room(scheduler, entry, available)
    having = [
        each for each in roomy if not entry.environment or each.environments.has(entry.environment)
    ]
    holds = [hold.why for _, hold in holds_of(scheduler, entry)]
    if not first_cohort(roomy, needs):
        yield from no_room(scheduler, entry, available, now)
        yield from _others_before(scheduler, status, task, count)
    elif "environment" in holds or not first_cohort(having, needs):
        yield _no_environment(roomy, task, now, needs.image)
    else:
        full = [each for each in having if each.slots - each.busy_slots < task.slots]
        if task.slots and not first_cohort((w for w in having if w not in full), needs):
            having = full
        yield from _queue_position(scheduler, status, having, task, count)


def _no_spark(task: TaskStatus, service: str) -> Reason:
    text = (
        f"waits for a worker of group {task.group} that runs the Spark service {service}, and takes"
        f" tasks: grampus service show {service}"
    )
    return Reason(code="no-service", text=text, names=(service,))


def _no_environment(
    available: list[WorkerCapacity], task: TaskStatus, now: int, has_image: bool = False
) -> Reason:
    """Explains that a task waits for its environment, and which workers are making it."""
    since = {
        worker.name: began
        for worker in available
        if (began := worker.environments.making_since(task.environment)) is not None
    }
    names = tuple(sorted(since)[:MAX_NAMES])
    if not since:
        what = "pull its image" if has_image else "install its packages"
        text = f"waits for a worker of group {task.group} to {what}"
        return Reason(code="environment", text=text)
    first = min(since.values())
    what = "pull its image" if has_image else "install its packages"
    text = f"waits for {listed(sorted(since))} to {what} ({span(max(now - first, 0))} so far)"
    return Reason(code="environment", text=text, since=first, names=names)


def _too_big(
    group: list[WorkerCapacity], available: list[WorkerCapacity], task: TaskStatus
) -> Reason:
    largest = max(available, key=lambda worker: worker.slots)
    details = [
        f"{worker.name} would do, but {unavailable_reason(worker)}"
        for worker in sorted(group, key=lambda worker: worker.name)
        if worker.slots >= task.slots
    ]
    text = (
        f"needs {plural(task.slots, 'slot')}, the largest worker"
        f"{' that takes tasks' if details else ''} of group {task.group} has {largest.slots}"
    )
    if details:
        text += f"; {listed(details)}"
    return Reason(code="too-big", text=text, names=(largest.name,))


def _queue_position(
    scheduler: Scheduler,
    status: RunStatus,
    connected: list[WorkerCapacity],
    task: TaskStatus,
    count: bool,
) -> Iterator[Reason]:
    room = not task.slots or any(w.slots - w.busy_slots >= task.slots for w in connected)
    if not room:
        yield _no_slot(status, connected, task)
    others = list(_others_before(scheduler, status, task, count))
    keeping = [
        worker.name
        for worker in connected
        if worker.kept_slots and worker.busy_slots < worker.slots
    ]
    entry = scheduler.queue.find(status.run.id, task.index)
    if others:
        yield from others
    elif room and keeping and not (entry and holds_of(scheduler, entry)):
        text = f"the free slots of {listed(keeping, MAX_NAMES)} are kept for a task that is ahead"
        yield Reason(code="behind-others", text=f"{text}: grampus worker list shows the queue")
    elif room:
        text = f"{task.name}/{task.attempt} starts as soon as the scheduler gets to it"
        yield Reason(code="starting", text=text)


def _others_before(
    scheduler: Scheduler, status: RunStatus, task: TaskStatus, count: bool
) -> Iterator[Reason]:
    entry = scheduler.queue.find(status.run.id, task.index)
    if count and entry is not None:
        ahead, higher = scheduler.queue.count_ahead(entry)
        if ahead:
            yield _behind_others(task, entry, ahead, higher)
        yield from takes_turns(scheduler, entry)


def _no_slot(status: RunStatus, connected: list[WorkerCapacity], task: TaskStatus) -> Reason:
    sessions = {worker.session for worker in connected}
    slots = sum(worker.slots for worker in connected)
    busy = sum(min(worker.busy_slots, worker.slots) for worker in connected)
    holders = [f"{o.run}/{o.task}" for o in status.occupants if o.slots and o.session in sessions]
    names = tuple(holders[:MAX_NAMES])
    by = f" with {listed(holders, MAX_NAMES)}" if holders else ""
    need = f"; it needs {task.slots} on one worker" if task.slots > 1 else ""
    text = f"no free slot in group {task.group}: {busy} of {slots} busy{by}{need}"
    if held := sum(worker.held_slots for worker in connected):
        text += f"; {plural(held, 'slot')} held by ended attempts that cannot be killed"
    return Reason(code="no-free-slot", text=text, names=names)


def _behind_others(task: TaskStatus, entry: ReadyTask, ahead: int, higher: int) -> Reason:
    parts = []
    if higher:
        parts.append(f"{higher} of higher priority")
    if ahead > higher:
        parts.append(f"{ahead - higher} that came before it")
    named = [claim.pool for claim in task.claims if not run_limit_of(claim.pool)]
    where = " or ".join(f"pool {name}" for name in named) or f"group {task.group}"
    if written := [name for claim in task.claims if (name := dataset_of(claim.pool))]:
        where = f"the line for dataset {' or '.join(written)}"
    text = (
        f"behind {plural(ahead, 'other')} in {where}, {' and '.join(parts)} "
        f"(its own priority is {entry.priority})"
    )
    return Reason(code="behind-others", text=text)
