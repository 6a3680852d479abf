"""Describes the bookings, the reservations and the queue for `worker list` and for `apply`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby, islice

from grampus.domain.flow.elements import task_index
from grampus.domain.resources.room import GpuRoom, Holder, Queued, Room, Wish, WorkerRoom
from grampus.domain.training.booking import Gpu
from grampus.scheduler.core.inputs import BookedLine, PartialLine, ReadyTask
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.waiting_reasons.amounts import needs_text
from grampus.scheduler.core.waiting_reasons.impossible import why_impossible
from grampus.scheduler.core.waiting_reasons.room import holds_of

#: Maximum number of rows of the queue, and of tasks in them.
MAX_ROWS, MAX_TASKS = 50, 2_000


def describe_room(
    scheduler: Scheduler, gpus: Mapping[int, Sequence[Gpu]], idle: Mapping[int, Mapping[str, int]]
) -> Room:
    """`gpus` are the last reports by session, which also say how busy they are. `idle` has the
    wall time in ms since which a GPU is idle, by session and UUID."""
    workers = {
        session: _worker(scheduler, worker, gpus.get(session), idle.get(session, {}))
        for session, worker in scheduler.workers.items()
    }
    tasks, waiting = scheduler.queue.first_booked(MAX_TASKS)
    return Room(workers, tuple(islice(_rows(scheduler, tasks), MAX_ROWS)), waiting)


def check_wishes(scheduler: Scheduler, wishes: Sequence[Wish]) -> Room:
    lines = (
        BookedLine(
            PartialLine(wish.group, "", False), wish.needs, wish.slots,
            "replica" if wish.is_endpoint else "task", True, "",
        )
        for wish in wishes
    )  # fmt: skip
    return Room(problems=tuple(_problem(scheduler, line) for line in lines))


def _problem(scheduler: Scheduler, line: BookedLine) -> str:
    """Returns "" also if the group has no worker, or if a new leader does not know them yet."""
    known = [each for each in scheduler.workers.values() if each.bookings.reported is not None]
    group = [each for each in known if each.group == line.workers.group]
    if not group or scheduler.booked.missing:
        return ""
    return why_impossible(line, group, [each for each in known if each.group != group[0].group])


def _worker(
    scheduler: Scheduler,
    worker: WorkerCapacity,
    reported: Sequence[Gpu] | None,
    idle: Mapping[str, int],
) -> WorkerRoom:
    bookings, offer = worker.bookings, worker.bookings.offer
    holds = scheduler.booked.holds.on.get(worker, ())
    booked = [each for each in scheduler.live.get(worker.session, {}).values() if each.gpus]
    own = {gpu.uuid for gpu in bookings.gpus}
    usable = {gpu.uuid for gpu in bookings.reported or () if gpu.state == "ok"}
    gpus = []
    for gpu in reported or bookings.reported or ():
        holders = tuple(
            Holder(each.run, each.name, bookings.share_of(each).each, each.started)
            for each in booked
            if gpu.uuid in each.gpus
        )
        reserved = tuple(
            Holder(hold.task.run, hold.task.name, hold.share.each)
            for hold in holds
            if gpu.uuid in hold.share.gpus
        )
        since = None
        if holders and gpu.uuid in idle:
            since = max(idle[gpu.uuid], min(each.since or 0 for each in holders))
        gpus.append(GpuRoom(gpu, holders, reserved, since, gpu.uuid in usable - own))
    return WorkerRoom(
        offer.labels, offer.limits,
        offer.task_memory or bookings.memory, bookings.used.memory,
        offer.task_processors or bookings.processors, bookings.used.cpu,
        tuple(gpus), bookings.unoffered, tuple(Holder(h.task.run, h.task.name) for h in holds),
        offer.folder,
    )  # fmt: skip


def _rows(scheduler: Scheduler, tasks: list[ReadyTask]) -> Iterator[Queued]:
    problems: dict[BookedLine, str] = {}
    for _, same in groupby(tasks, lambda task: (task.run, task_index(task.index))):
        first, *others = same
        line = first.booked_line
        reserved = tuple(worker.name for worker, _ in holds_of(scheduler, first))
        if not reserved and line not in problems:
            problems[line] = _problem(scheduler, line)
        yield Queued(
            first.run, first.name, 1 + len(others), first.priority, first.age,
            needs_text(line.needs, line.slots), reserved, problems.get(line, ""),
        )  # fmt: skip
