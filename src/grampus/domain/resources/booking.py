"""Says which tasks are booked, and what follows from their resources.

A booked task starts only where the leader has found room for it: cold, never early, and never
ahead of a free slot.
"""

from __future__ import annotations

from grampus.domain.workflow import Resources, Task

#: `Resources.gpu` of one whole device, and of the smallest share.
WHOLE_GPU, MIN_GPU_SHARE = 1_000, 50
#: Loads that differ by at most so many percentage points count as equal.
SIMILAR_LOAD_PERCENT = 10
#: Maximum number of members of a gang.
MAX_NODES = 256
#: Maximum notice before a preemption, in ms.
MAX_NOTICE_MS = 3_600_000

_NO_RESOURCES = Resources()


def has_new_resources(task: Task) -> bool:
    """Returns True if `task` has resources that workers before BOOKING_VERSION would ignore, or
    cannot read. They know only the memory and the processors of an endpoint."""
    resources = task.resources
    if task.endpoint is None:
        return resources != _NO_RESOURCES
    return resources != Resources(resources.memory, resources.cpu)


def is_booked(task: Task) -> bool:
    """Returns True if only `StartBooked` can start `task`. An endpoint that has nothing but memory
    and processors is placed like a booked task, but starts with `StartAttempts`."""
    return (
        has_new_resources(task)
        or bool(task.labels)
        or task.nodes > 1
        or task.checkpoints
        or task.preemptible is not None
        or task.image is not None
    )


def is_enforced(task: Task) -> bool:
    """Returns True if `memory` and `cpu` of `task` are limits, and not only booked."""
    enforce = task.resources.enforce
    return task.endpoint is None if enforce is None else enforce


def gpu_count(gpu: int) -> int:
    """Returns the number of devices for `Resources.gpu`. A share is on one device."""
    return -(-gpu // WHOLE_GPU)


def gpu_share(gpu: int) -> int:
    """Returns how many thousandths of each of its devices `Resources.gpu` takes."""
    return min(gpu, WHOLE_GPU)
