"""Passes on to the scheduler what workers offer for booked tasks, and notes which GPUs are idle."""

from __future__ import annotations

from grampus.protocol import Load, Register
from grampus.scheduler.core.inputs import GpusReported, Offer

#: A GPU that is less busy than this, in percent, counts as idle.
IDLE_PERCENT = 5


def offer_of(worker: Register) -> Offer:
    return Offer(
        worker.labels, worker.machine, worker.address, worker.checkpoint_folder, worker.limits,
        worker.task_memory, worker.task_processors, worker.runs_images,
        worker.folder or worker.name,
    )  # fmt: skip


class GpuWatch:
    def __init__(self) -> None:
        #: Wall time in ms since which GPUs are idle, by session and UUID.
        self.idle_since: dict[int, dict[str, int]] = {}

    def on_load(
        self, session: int, before: Load | None, load: Load, now: int
    ) -> GpusReported | None:
        """Returns an input for the scheduler if more has changed than how busy the GPUs are."""
        if load.gpus:
            known = self.idle_since.get(session, {})
            idle = [gpu.uuid for gpu in load.gpus if gpu.busy < IDLE_PERCENT]
            self.idle_since[session] = {uuid: known.get(uuid, now) for uuid in idle}
        if before is not None and _states(before) == _states(load):
            return None
        return GpusReported(session, load.gpus, load.unoffered_gpus)


def _states(load: Load) -> object:
    return load.unoffered_gpus, [(gpu.uuid, gpu.state, gpu.problem) for gpu in load.gpus]
