"""Explains why an endpoint waits for a worker, or does not answer."""

from __future__ import annotations

from grampus.ledger.runs.events import EndpointNeeds
from grampus.ledger.runs.reason_codes import Reason
from grampus.ledger.runs.run_status import LastAttempt, TaskStatus
from grampus.ledger.runs.story import listed, span
from grampus.scheduler.core.inputs import BookedLine, ReadyTask, needs_jupyter
from grampus.scheduler.core.placement.placement import WorkerCapacity, with_jupyter
from grampus.scheduler.core.waiting_reasons.amounts import memory_text, processors_text
from grampus.scheduler.core.waiting_reasons.workers import (
    MAX_NAMES,
    no_jupyter,
    plural,
    unavailable_reason,
)


def waits_for_room(
    group: list[WorkerCapacity],
    available: list[WorkerCapacity],
    task: TaskStatus,
    needs: EndpointNeeds,
) -> Reason:
    """Explains what is missing on the `available` workers of the group."""
    if needs_jupyter(needs):
        able = with_jupyter(available, group)
        if not able:
            return no_jupyter(group, task)
        available = able
    able = [worker for worker in available if worker.bookings.limit]
    if not able:
        names = sorted(worker.name for worker in available)
        text = f"no worker of group {task.group} runs endpoints: {listed(names, MAX_NAMES)}"
        return Reason(code="no-worker", text=text, names=tuple(names[:MAX_NAMES]))
    if not any(_is_large_enough(worker, needs) for worker in able):
        return _too_big(group, able, task, needs)
    if any(not worker.bookings.lack(_line(needs), worker.bookings.used) for worker in able):
        text = f"{task.name}/{task.attempt} starts as soon as the scheduler gets to it"
        return Reason(code="starting", text=text)
    details = [_room_left(worker) for worker in able if _is_large_enough(worker, needs)]
    text = f"no worker of group {task.group} has room for it now"
    if booked := _amounts(needs.memory, needs.cpu):
        text += f"; it reserves {booked}"
    names = sorted(worker.name for worker in able)
    text += f" ({'; '.join(details[:MAX_NAMES])})"
    return Reason(code="no-room", text=text, names=tuple(names[:MAX_NAMES]))


def _line(needs: EndpointNeeds) -> BookedLine:
    return ReadyTask("", 0, 0, 0, "", 0, 0, endpoint=needs).booked_line


def _is_large_enough(worker: WorkerCapacity, needs: EndpointNeeds) -> bool:
    return worker.bookings.is_large_enough(_line(needs))


def _room_left(worker: WorkerCapacity) -> str:
    room = worker.bookings
    if room.used.endpoints >= room.limit:
        return f"{worker.name} runs {plural(room.used.endpoints, 'endpoint')}, its maximum"
    memory = max(room.memory - room.used.memory, 0)
    processors = max(room.processors - room.used.cpu, 0)
    return f"{worker.name} has {memory_text(memory)} and {processors_text(processors)} left"


def _too_big(
    group: list[WorkerCapacity],
    able: list[WorkerCapacity],
    task: TaskStatus,
    needs: EndpointNeeds,
) -> Reason:
    """Names the resource of which no worker has enough."""
    memory = max(worker.bookings.memory for worker in able)
    processors = max(worker.bookings.processors for worker in able)
    if needs.memory > memory:
        wanted, largest = memory_text(needs.memory), memory_text(memory)
    elif needs.cpu > processors:
        wanted, largest = processors_text(needs.cpu), processors_text(processors)
    else:
        wanted, largest = _amounts(needs.memory, needs.cpu), "only one of the two"
    text = f"needs {wanted}, the largest worker of group {task.group} has {largest}"
    others = [
        f"{worker.name} would do, but {unavailable_reason(worker)}"
        for worker in sorted(group, key=lambda worker: worker.name)
        if _is_large_enough(worker, needs)
    ]
    return Reason(code="too-big", text=f"{text}; {listed(others)}" if others else text)


def starts_again(task: TaskStatus, now: int) -> Reason:
    """Explains the delay after a crash."""
    assert task.due is not None
    text = f"{task.name} starts again in {span(task.due - now)}: {task.reason.rstrip(': ')}"
    return Reason(code="retry-due", text=text, until=task.due)


def answers(task: TaskStatus, last: LastAttempt, now: int) -> Reason:
    """Explains whether a running endpoint answers, and since when."""
    name, health = f"{task.name}/{last.attempt}", last.health
    since = last.running or last.started
    if health is not None and health.has_answered:
        since = health.since
    where = f"{last.worker} for {span(max(now - since, 0))}"
    if health is not None and health.ready:
        text = f"{name} responds on {where}"
        return Reason(code="running", text=text, since=since, names=(last.worker,))
    if health is not None and health.has_answered:
        text = f"{name} has not responded on {where}"
    else:
        text = f"{name} runs on {where}, and is not ready yet"
    if health is not None and health.reason:
        text += f": {health.reason}"
    return Reason(code="not-answering", text=text, since=since, names=(last.worker,))


def _amounts(memory: int, cpu: int) -> str:
    return " and ".join(
        text for text in (memory and memory_text(memory), cpu and processors_text(cpu)) if text
    )
