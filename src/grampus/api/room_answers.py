"""Converts the leader's view of bookings to answers, without the names of hidden runs."""

from __future__ import annotations

from collections.abc import Mapping

from grampus.api.backend import Backend
from grampus.api.schemas.base import time_text
from grampus.api.schemas.room import GpuAnswer, HolderAnswer, QueuedAnswer, ResourcesAnswer
from grampus.domain.access.visible import Visible
from grampus.domain.resources.booking import WHOLE_GPU
from grampus.domain.resources.room import GpuRoom, Holder, Queued, Room
from grampus.ledger.runs.queries.queries import RunQueries


class RoomAnswers:
    def __init__(self, room: Room, workflows: Mapping[str, str]) -> None:
        """`workflows` has the workflow of each run that the caller may see."""
        self._room, self._workflows = room, workflows
        self.waiting = room.waiting

    @classmethod
    async def read(cls, backend: Backend, visible: Visible) -> RoomAnswers:
        room = await backend.read_room(())
        runs = {each.run for each in room.queue}
        for worker in room.workers.values():
            runs.update(each.run for each in worker.reserved)
            runs.update(each.run for gpu in worker.gpus for each in gpu.holders)
        found = await backend.reads.query(RunQueries.workflows_of, runs, visible) if runs else {}
        return cls(room, found)

    def queue(self) -> list[QueuedAnswer]:
        return [QueuedAnswer.of(each, **self._names(each)) for each in self._room.queue]

    def resources(self, session: int) -> ResourcesAnswer | None:
        worker = self._room.workers.get(session)
        if worker is None:
            return None
        return ResourcesAnswer.of(
            worker,
            processors=worker.processors / 1000,
            booked_processors=worker.booked_processors / 1000,
            gpus=[self._gpu(each) for each in worker.gpus],
            unoffered_gpus=worker.unoffered,
            reserved=[self._holder(each) for each in worker.reserved],
        )

    def _gpu(self, room: GpuRoom) -> GpuAnswer:
        return GpuAnswer.of(
            room.gpu,
            state="duplicate" if room.is_duplicate else room.gpu.state,
            idle_since=time_text(room.idle_since),
            holders=[self._holder(each) for each in room.holders],
            reserved=[self._holder(each) for each in room.reserved],
        )

    def _holder(self, holder: Holder) -> HolderAnswer:
        return HolderAnswer.of(holder, share=holder.share / WHOLE_GPU, **self._names(holder))

    def _names(self, of: Holder | Queued) -> dict[str, str | None]:
        if of.run not in self._workflows:
            return dict.fromkeys(("run", "workflow", "task"))
        return {"run": of.run, "workflow": self._workflows[of.run], "task": of.task}
