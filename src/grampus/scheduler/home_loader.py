"""Tells the scheduler where Airflow's homes are, and finds those that need a new place."""

from __future__ import annotations

from grampus.ledger.homes import queries
from grampus.ledger.homes.commands import PlaceHome
from grampus.ledger.runs.graph import Graph
from grampus.scheduler.core.inputs import HomeFound
from grampus.scheduler.core.placement.homes import choose_host
from grampus.scheduler.core.scheduler import Scheduler
from grampus.storage.sqlite import Database

#: How often it looks whether a missing worker has been removed, in ms.
_LOOK_MS = 1_000


class HomeLoader:
    def __init__(self, db: Database) -> None:
        self._db = db
        self._next_look = 0

    def of_run(self, run: str, graph: Graph) -> HomeFound | None:
        name = queries.home_of_run(self._db, run, graph)
        return self.find(name) if name else None

    def find(self, name: str) -> HomeFound:
        row = queries.read_home(self._db, name)
        return HomeFound(name, row.disk, row.worker, bool(row.is_local))

    def changes(self, scheduler: Scheduler, uptime: int) -> list[PlaceHome | HomeFound]:
        """Returns what to propose for the waiting tasks, and what has been committed late."""
        places, workers = scheduler.homes.places, scheduler.workers.values()
        if uptime < self._next_look and all(home.disk for home in places.values()):
            return []
        self._next_look = uptime + _LOOK_MS
        changes: dict[str, PlaceHome | HomeFound] = {}
        for task in scheduler.queue.first_tasks():
            if not (name := task.home) or any(w.connected and w.has_home(name) for w in workers):
                continue
            row = queries.read_home(self._db, name)
            if row.disk != places[name].disk:
                changes[name] = self.find(name)
            elif (not row.disk or queries.is_lost(self._db, row)) and (
                host := choose_host(task, workers)
            ):
                offer = host.bookings.offer
                is_local = offer.folder == offer.data_folder
                changes[name] = PlaceHome(
                    name, row.number + 1, offer.folder, host.name, is_local, task.run
                )
        return list(changes.values())

    def deleted_folders(self) -> list[str]:
        return queries.deleted_folders(self._db)
