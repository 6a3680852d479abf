"""Estimates how many workers of one size a group needs for its running and waiting work."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable
from fractions import Fraction

from msgspec import Struct

from grampus.domain.resources.booking import WHOLE_GPU, gpu_share
from grampus.domain.resources.needs import Needs
from grampus.domain.resources.offer import is_of_type, missing_labels


class WorkerSize(Struct, frozen=True):
    """What a worker offers. What is not known is None, and limits nothing."""

    slots: int | None = None
    endpoints: int | None = None
    #: Bytes that tasks can book, and that endpoints can book.
    memory: int | None = None
    endpoint_memory: int | None = None
    #: In thousandths of a processor.
    cpu: int | None = None
    #: The name and the memory of each GPU.
    gpus: tuple[tuple[str, int], ...] | None = None
    labels: dict[str, str] | None = None
    images: bool = True
    checkpoints: bool = True


class Work(Struct, frozen=True):
    """Equal attempts that run or could start. Each member of a gang counts as one."""

    count: int
    slots: int
    needs: Needs
    is_endpoint: bool = False
    is_running: bool = False


class Demand(Struct, frozen=True):
    workers: int = 0
    #: Busy slots, plus those of the waiting work that fits.
    slots: int = 0
    #: Number of waiting tasks and replicas that such a worker could never run.
    unfit: int = 0


def estimate_demand(works: Iterable[Work], size: WorkerSize) -> Demand:
    """The scarcest resource decides. If nothing is known about the size, any work asks for one
    worker, which then shows it."""
    totals: defaultdict[str, Fraction] = defaultdict(Fraction)
    least = slots = unfit = 0
    for work in works:
        places = _places(work, size)
        if not work.is_running and not (all(places.values()) and _suits(work.needs, size)):
            unfit += work.count // work.needs.nodes
            continue
        least = max(least, work.needs.nodes)
        slots += work.count * work.slots
        for resource, count in places.items():
            totals[resource] += Fraction(work.count, max(count, 1))
    return Demand(max([least, *map(math.ceil, totals.values())]), slots, unfit)


def _places(work: Work, size: WorkerSize) -> dict[str, int]:
    """Returns for each resource how many such attempts fit on one worker."""
    needs = work.needs
    amounts = {
        "slots": (work.slots, size.slots),
        "endpoints": (int(work.is_endpoint), size.endpoints),
        "memory": (needs.memory, size.endpoint_memory if work.is_endpoint else size.memory),
        "cpu": (needs.cpu, size.cpu),
    }
    places = {
        name: has // need for name, (need, has) in amounts.items() if need and has is not None
    }
    if needs.gpu and size.gpus is not None:
        share = gpu_share(needs.gpu)
        suitable = sum(
            is_of_type(name, needs.gpu_type) and memory * share >= needs.gpu_memory * WHOLE_GPU
            for name, memory in size.gpus
        )
        places["gpu"] = suitable * (WHOLE_GPU // share) * share // needs.gpu
    return places


def _suits(needs: Needs, size: WorkerSize) -> bool:
    return (
        (size.labels is None or not missing_labels(size.labels, needs.labels))
        and (size.images or not needs.image)
        and (size.checkpoints or not needs.checkpoints)
    )
