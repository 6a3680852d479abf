"""Defines the answers about GPUs, bookings, and the tasks that wait for them."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class Holder(Struct, frozen=True, kw_only=True):
    """An attempt that has a GPU, or a waiting task for which room is reserved.

    `run`, `workflow`, `task`: None for a run that you cannot see.
    `share`: its part of the GPU, up to 1.
    `since`: when the attempt started; None for a reservation.
    """

    run: str | None = None
    workflow: str | None = None
    task: str | None = None
    share: float = 0
    since: datetime | None = None


class GpuInfo(Struct, frozen=True, kw_only=True):
    """A GPU that a worker offers.

    `memory`, `used`: its memory and the used part, in bytes.
    `state`: `ok`, `broken`, `foreign` if it is used outside of Grampus, or `duplicate` if another
        worker gives it out. `problem` has the details.
    `busy`: its utilization in percent.
    `idle_since`: since when it is booked, but not used.
    `holders`: the attempts that have it.
    `reserved`: the tasks that get it next.
    """

    uuid: str
    index: int
    name: str
    memory: int
    state: str
    problem: str = ""
    busy: int = 0
    used: int = 0
    idle_since: datetime | None = None
    holders: tuple[Holder, ...] = ()
    reserved: tuple[Holder, ...] = ()


class WorkerResources(Struct, frozen=True, kw_only=True):
    """What a worker offers to tasks with `resources` or `labels`, and what they have booked.

    `limits`: how it enforces limits: `cgroup v2`, `cgroup v1` or `watched`.
    `memory`, `booked_memory`: what tasks can book and what is booked, in bytes.
    `processors`, `booked_processors`: the same in processors.
    `unoffered_gpus`: number of its GPUs, if it runs without `--gpus`.
    `reserved`: the tasks for which it keeps room.
    `disk`: the ID of its directory for checkpoints and Airflow's homes; "" if it has no lasting
        one.
    """

    labels: dict[str, str] = {}
    limits: str = ""
    memory: int = 0
    booked_memory: int = 0
    processors: float = 0
    booked_processors: float = 0
    gpus: tuple[GpuInfo, ...] = ()
    unoffered_gpus: int = 0
    reserved: tuple[Holder, ...] = ()
    disk: str | None = None


class QueuedTask(Struct, frozen=True, kw_only=True):
    """A task that waits for resources, or `count` elements of a map.

    `run`, `workflow`, `task`: None for a run that you cannot see.
    `needs`: what it waits for, in words.
    `reserved`: the workers on which room is reserved for it.
    `problem`: why no worker can run it, or "".
    """

    run: str | None = None
    workflow: str | None = None
    task: str | None = None
    count: int
    priority: int
    since: datetime
    needs: str
    reserved: tuple[str, ...] = ()
    problem: str = ""


class ResourceQueue(Struct, frozen=True, kw_only=True):
    """The tasks that wait for resources.

    `queue`: the first of them, in the order in which they get their turn.
    `waiting`: the number of all.
    """

    queue: tuple[QueuedTask, ...] = ()
    waiting: int = 0
