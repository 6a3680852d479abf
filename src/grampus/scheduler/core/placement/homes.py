"""Keeps the tasks of an Airflow project on the workers that have its home."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from grampus.scheduler.core.inputs import HomeFound, ReadyTask, RunPlan
from grampus.scheduler.core.placement.placement import WorkerCapacity


class Homes:
    """The homes of the unfinished runs."""

    def __init__(self) -> None:
        self.places: dict[str, HomeFound] = {}
        self._of_run: dict[str, str] = {}

    def add_run(self, plan: RunPlan) -> None:
        if plan.home is not None:
            self._of_run[plan.run] = plan.home.name
            self.places[plan.home.name] = plan.home

    def forget_run(self, run: str) -> bool:
        """Returns True if that was the last run in its home."""
        name = self._of_run.pop(run, "")
        if is_last := bool(name) and name not in self._of_run.values():
            del self.places[name]
        return is_last

    def update(self, home: HomeFound) -> None:
        if home.name in self.places:
            self.places[home.name] = home

    def mark(self, task: ReadyTask) -> ReadyTask:
        name = self._of_run.get(task.run)
        return task if name is None else replace(task, home=name)


def choose_host(task: ReadyTask, workers: Collection[WorkerCapacity]) -> WorkerCapacity | None:
    """Returns a worker for a new home: one whose disk serves the most groups, and then slots."""
    disks: dict[str, list[WorkerCapacity]] = {}
    for each in workers:
        if (
            each.is_available
            and each.bookings.offer.folder
            and each.definitions >= task.definitions
        ):
            disks.setdefault(each.bookings.offer.folder, []).append(each)

    def reach(sharing: list[WorkerCapacity]) -> tuple[int, int]:
        return len({each.group for each in sharing}), sum(each.slots for each in sharing)

    ranked = sorted(disks.values(), key=reach, reverse=True)
    return next((each for sharing in ranked for each in sharing if each.group == task.group), None)
