"""The parts of the list of workers that show GPUs, bookings and the queue."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, Time

_HIDDEN = "Null for a run that you cannot see."


class HolderAnswer(Answer):
    """An attempt that has a GPU, or a waiting task for which room is reserved."""

    run: str | None = Field(description=_HIDDEN)
    workflow: str | None
    task: str | None
    share: float = Field(description="Its part of the GPU, up to 1; 0 outside of a GPU.")
    since: Time | None = Field(description="When the attempt started; null for a reservation.")


class GpuAnswer(Answer):
    uuid: str
    index: int
    name: str
    memory: int = Field(description="In bytes.")
    state: Literal["ok", "foreign", "broken", "duplicate"] = Field(
        description="Only a GPU that is `ok` is given out. `foreign`: it is used outside of"
        " Grampus. `duplicate`: another worker offers it too, and gives it out."
    )
    problem: str = Field(description="Why it is not `ok`; can be empty.")
    busy: int = Field(description="Utilization in percent.")
    used: int = Field(description="Used memory in bytes.")
    idle_since: Time | None = Field(description="Since when it is reserved, but not used.")
    holders: list[HolderAnswer]
    reserved: list[HolderAnswer]


class ResourcesAnswer(Answer):
    """What a worker offers to tasks with `resources` or `labels`, and what they have booked."""

    labels: dict[str, str]
    limits: str = Field(
        description="How it enforces limits: `cgroup v2`, `cgroup v1` or `watched`."
    )
    memory: int = Field(description="Memory that tasks can reserve, in bytes.")
    booked_memory: int
    processors: float = Field(description="Number of CPUs that tasks can reserve.")
    booked_processors: float
    gpus: list[GpuAnswer]
    unoffered_gpus: int = Field(description="Number of its GPUs, if it runs without `--gpus`.")
    reserved: list[HolderAnswer] = Field(description="The tasks for which it keeps room.")
    disk: str | None = Field(
        default=None,
        description="ID of the directory for checkpoints and Airflow's homes, which workers may"
        " share. Empty if it has no lasting one.",
    )


class QueuedAnswer(Answer):
    """A task that waits for resources, or several elements of a map."""

    run: str | None = Field(description=_HIDDEN)
    workflow: str | None
    task: str | None
    count: int = Field(description="Number of elements of the same map in this place.")
    priority: int
    since: Time
    needs: str = Field(description="What it waits for, in words.")
    reserved: list[str] = Field(description="The workers on which room is reserved for it.")
    problem: str = Field(description="Why no worker can run it; empty if one can.")
