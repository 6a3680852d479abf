"""Adds up what attempts book on a worker, and computes what it lacks for another one."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

from grampus.domain.resources.booking import WHOLE_GPU, gpu_count, gpu_share
from grampus.domain.resources.needs import Needs
from grampus.domain.resources.offer import is_of_type
from grampus.domain.spark import DEFAULT_SPARK
from grampus.domain.training.booking import Gpu
from grampus.scheduler.core.inputs import BookedLine, LiveAttempt, Offer, ReadyTask

#: An interpreter that has not chosen its resources books at most this part of the memory of its
#: worker. Otherwise none would start on a small machine.
MAX_PART_OF_MEMORY = 8


class Share(NamedTuple):
    """What one attempt has of a worker: bytes, thousandths of processors, and `each` thousandths
    of each of its GPUs."""

    memory: int = 0
    cpu: int = 0
    endpoints: int = 0
    gpus: tuple[str, ...] = ()
    each: int = 0


class Used:
    """A sum of shares."""

    __slots__ = ("_sorted", "cpu", "endpoints", "gpus", "memory")

    def __init__(self) -> None:
        self.memory = self.cpu = self.endpoints = 0
        #: Thousandths by UUID, without the GPUs that are free.
        self.gpus: dict[str, int] = {}
        #: The last argument and result of `taken`, until the next `add`.
        self._sorted: tuple[list[str], list[int]] | None = None

    def add(self, share: Share, sign: int = 1) -> None:
        self._sorted = None
        self.memory += sign * share.memory
        self.cpu += sign * share.cpu
        self.endpoints += sign * share.endpoints
        for uuid in share.gpus:
            if left := self.gpus.get(uuid, 0) + sign * share.each:
                self.gpus[uuid] = left
            else:
                del self.gpus[uuid]

    def taken(self, uuids: list[str]) -> list[int]:
        """Returns the thousandths that are booked of these GPUs, the least first. Callers must
        change neither list."""
        if self._sorted is None or self._sorted[0] is not uuids:
            self._sorted = uuids, sorted([self.gpus.get(uuid, 0) for uuid in uuids])
        return self._sorted[1]

    def copy(self) -> Used:
        other = Used()
        other.memory, other.cpu, other.endpoints = self.memory, self.cpu, self.endpoints
        other.gpus = self.gpus.copy()
        return other


NOTHING = Used()


class Bookings:
    """What one worker offers beside its slots, what is booked of it, and the load of its
    machine."""

    def __init__(self, limit: int, memory: int, processors: int) -> None:
        #: How many endpoints it can run.
        self.limit = limit
        #: In bytes and in thousandths of a processor; 0 if it is not known, which limits nothing.
        self.memory = memory
        self.processors = processors
        self.offer = Offer()
        #: All GPUs that it has reported; None before its first report to this leader.
        self.reported: tuple[Gpu, ...] | None = None
        #: Number of GPUs that it has but does not offer.
        self.unoffered = 0
        #: The GPUs that can be given out.
        self.gpus: tuple[Gpu, ...] = ()
        self._uuids: list[str] = []
        self._suitable: dict[tuple[tuple[str, ...], int, int], list[str]] = {}
        #: Measured over the last minute: processors in percent, and free memory in bytes.
        self.measured: tuple[int, int] | None = None
        #: Revision at which the notebooks' Spark service last started here, even if it has ended.
        self.last_spark = 0
        self.clear()

    def clear(self) -> None:
        """Ends all bookings."""
        #: The bookings of all attempts, and those of endpoints, which may last for ever.
        self.used, self.lasting = Used(), Used()
        #: Number of replicas on this worker, by service.
        self.replicas: Counter[str] = Counter()
        #: Revision at which the newest replica of each service started here.
        self._newest: dict[str, int] = {}

    def set_gpus(self, gpus: tuple[Gpu, ...]) -> None:
        self.gpus, self._uuids, self._suitable = gpus, [gpu.uuid for gpu in gpus], {}

    def share_of(self, work: ReadyTask | LiveAttempt) -> Share:
        """Returns what a live attempt or a task books on this worker."""
        needs, endpoint = work.needs, work.endpoint
        if needs is not None:
            is_endpoint = int(endpoint is not None)
            return Share(work.memory, needs.cpu, is_endpoint, work.gpus, gpu_share(needs.gpu))
        if endpoint is None:
            return Share()
        memory = endpoint.memory if endpoint.service else self._capped(endpoint.memory)
        return Share(memory, endpoint.cpu, 1)

    def _capped(self, memory: int) -> int:
        return min(memory, self.memory // MAX_PART_OF_MEMORY) if self.memory else memory

    def book(self, work: ReadyTask | LiveAttempt, sign: int = 1) -> None:
        """Books what `work` needs. With `sign` -1 it ends the booking."""
        share = self.share_of(work)
        self.used.add(share, sign)
        if work.endpoint is None:
            return
        self.lasting.add(share, sign)
        if service := work.endpoint.service:
            self.replicas[service] += sign
            if not self.replicas[service]:
                del self.replicas[service]
                self._newest.pop(service, None)
            elif sign > 0 and isinstance(work, LiveAttempt):
                self._newest[service] = max(work.token, self.newest_replica(service))
                if service == DEFAULT_SPARK:
                    self.last_spark = max(work.token, self.last_spark)

    def newest_replica(self, service: str) -> int:
        """Returns the revision at which the newest replica of the service started here; 0 if there
        is none."""
        return self._newest.get(service, 0)

    def capacity(self, line: BookedLine) -> tuple[int, int]:
        """Returns the memory and the processors up to which the tasks of a line can book."""
        if line.kind != "task":
            return self.memory, self.processors
        offer = self.offer
        return offer.task_memory or self.memory, offer.task_processors or self.processors

    def suitable_gpus(self, needs: Needs) -> list[str]:
        """Returns the UUIDs of the GPUs that have the type and the memory for `needs`."""
        if not needs.gpu_type and not needs.gpu_memory:
            return self._uuids
        key = needs.gpu_type, needs.gpu_memory, needs.gpu if needs.gpu_memory else 0
        found = self._suitable.get(key)
        if found is None:
            if len(self._suitable) > 1_000:
                self._suitable.clear()
            found = self._suitable[key] = [gpu.uuid for gpu in self.gpus if suits(gpu, needs)]
        return found

    def is_large_enough(self, line: BookedLine) -> bool:
        """Returns True if a task of the line fits when nothing else is booked."""
        needs = line.needs
        if needs.gpu and len(self.suitable_gpus(needs)) * WHOLE_GPU < needs.gpu:
            return False
        if line.kind != "task":
            return not self.lack(line, NOTHING)
        memory, processors = self.capacity(line)
        return not (0 < memory < needs.memory or 0 < processors < needs.cpu)

    def lack(self, line: BookedLine, used: Used) -> float:
        """Returns how much is missing for a task of the line beside `used`; 0 if it fits. Each
        resource adds the part of the task's need that is not free. The worker must have enough
        suitable GPUs."""
        needs, missing = line.needs, 0.0
        memory, processors = self.capacity(line)
        wanted = needs.memory
        if line.kind != "task":
            missing += used.endpoints >= self.limit
            wanted = self._capped(wanted) if line.kind == "kernel" and not line.booked else wanted
        if wanted and memory and (over := used.memory + wanted - memory) > 0:
            missing += over / wanted
        if needs.cpu and processors and (over := used.cpu + needs.cpu - processors) > 0:
            missing += over / needs.cpu
        if needs.gpu and used.gpus:
            taken = used.taken(self.suitable_gpus(needs))
            if needs.gpu < WHOLE_GPU:
                missing += max(taken[0] + needs.gpu - WHOLE_GPU, 0) / needs.gpu
            else:
                missing += sum(taken[: needs.gpu // WHOLE_GPU]) / needs.gpu
        return missing

    def choose_gpus(self, needs: Needs, used: Used, later: Used) -> tuple[str, ...]:
        """Returns the GPUs for a task: the fullest on which it fits beside `used`. If there are too
        few, it adds those where least is missing once only `later` is left."""
        if not needs.gpu:
            return ()
        room = WHOLE_GPU - gpu_share(needs.gpu)

        def order(uuid: str) -> tuple[int, int, int]:
            now = used.gpus.get(uuid, 0)
            return max(later.gpus.get(uuid, 0) - room, 0), max(now - room, 0), -now

        chosen = sorted(self.suitable_gpus(needs), key=order)[: gpu_count(needs.gpu)]
        return tuple(gpu.uuid for gpu in self.gpus if gpu.uuid in chosen)

    @property
    def load_percent(self) -> float:
        """The largest of the shares of memory and processors, booked or measured, in percent.
        Bookings count immediately, while measurements lag by a minute."""
        busy_percent, free = self.measured or (0, self.memory)
        used = max(self.used.memory, self.memory - free)
        memory = 100 * used / self.memory if self.memory else 0.0
        processors = 100 * self.used.cpu / self.processors if self.processors else 0.0
        return max(busy_percent, memory, processors)


def suits(gpu: Gpu, needs: Needs) -> bool:
    """Returns True if a GPU has the type and the memory for `needs`."""
    has_memory = gpu.memory * gpu_share(needs.gpu) >= needs.gpu_memory * WHOLE_GPU
    return has_memory and is_of_type(gpu.name, needs.gpu_type)
