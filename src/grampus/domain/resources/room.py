"""What the leader knows about the room of its workers, and about the tasks that wait for it."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.resources.needs import Needs
from grampus.domain.training.booking import Gpu


class Holder(Struct, frozen=True):
    """An attempt that has a GPU, or a task for which room is reserved."""

    run: str
    task: str
    #: Thousandths of the GPU; 0 for the reservation of a worker.
    share: int = 0
    #: Wall time in ms of the start of the attempt; None for a reservation.
    since: int | None = None


class GpuRoom(Struct, frozen=True):
    gpu: Gpu
    holders: tuple[Holder, ...] = ()
    reserved: tuple[Holder, ...] = ()
    #: Wall time in ms since which its attempts have not used it.
    idle_since: int | None = None
    #: True if another worker offers the same device, and gives it out.
    is_duplicate: bool = False


class WorkerRoom(Struct, frozen=True):
    labels: dict[str, str] = {}
    limits: str = ""
    #: What tasks can book and what is booked, in bytes and in thousandths of a processor.
    memory: int = 0
    booked_memory: int = 0
    processors: int = 0
    booked_processors: int = 0
    gpus: tuple[GpuRoom, ...] = ()
    #: Number of GPUs that it has but does not offer.
    unoffered: int = 0
    reserved: tuple[Holder, ...] = ()
    #: The ID of its checkpoint directory; None if its release can't keep Airflow's homes there.
    disk: str | None = None


class Queued(Struct, frozen=True):
    """A waiting task, or the first of `count` elements of a map that follow each other."""

    run: str
    task: str
    count: int
    priority: int
    since: int
    #: What it waits for, in words.
    needs: str
    #: The workers on which room is reserved for it.
    reserved: tuple[str, ...] = ()
    #: Why no worker can run it, or "".
    problem: str = ""


class Wish(Struct, frozen=True):
    """The question whether any worker could run a task."""

    group: str
    slots: int
    is_endpoint: bool
    needs: Needs


class Room(Struct, frozen=True):
    #: By session.
    workers: dict[int, WorkerRoom] = {}
    #: The first endpoints and booked tasks in their order, and the number of all.
    queue: tuple[Queued, ...] = ()
    waiting: int = 0
    #: For each `Wish`: why no worker can satisfy it, or "".
    problems: tuple[str, ...] = ()
