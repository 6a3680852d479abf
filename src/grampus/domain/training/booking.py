"""The GPUs of a worker, what a live attempt has booked, and what a task keeps for its next one."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct

from grampus.domain.scalars.integers import Count

#: Maximum numbers for one worker.
MAX_WORKER_GPUS, MAX_WORKER_LABELS = 64, 32

#: `foreign`: something outside of Grampus uses it. Only a GPU that is `ok` is given out.
GpuState = Literal["ok", "foreign", "broken"]
_Text = Annotated[str, Meta(max_length=200)]


class Gpu(Struct, frozen=True, array_like=True):
    """A GPU that a worker offers."""

    uuid: _Text
    #: Its number on the machine.
    index: Count
    #: Such as `NVIDIA H100 80GB HBM3`.
    name: _Text
    #: In bytes.
    memory: Count
    state: GpuState = "ok"
    #: How busy it is in percent, and its used memory in bytes.
    busy: Count = 0
    used: Count = 0
    #: Why its state is not `ok`.
    problem: _Text = ""


class Booking(Struct, frozen=True, omit_defaults=True):
    """What a live attempt of a booked task has. Each member of a gang has its own."""

    #: Memory in bytes. After the task ran out of memory, it is more than `resources.memory`.
    memory: int = 0
    #: UUIDs of its GPUs, and how many thousandths of each it has.
    gpus: tuple[str, ...] = ()
    share: int = 0
    #: The sum of the priorities of run and task.
    priority: int = 0
    #: When the task first became ready, in wall ms.
    since: int = 0


class Restart(Struct, frozen=True, omit_defaults=True):
    """What a booked task keeps from its earlier attempts."""

    #: When the task first became ready, in wall ms.
    since: int = 0
    #: Memory of the next attempt in bytes; 0 for `resources.memory`.
    memory: int = 0
    #: Id of the checkpoint directory that its workers must have; "" for any.
    folder: str = ""
    #: Its worker has to copy the checkpoints of another run.
    copies: bool = False
