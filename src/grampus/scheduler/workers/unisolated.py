"""Notices the workers that can't isolate teams, but have served several."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from grampus.domain.access.isolation import NONE
from grampus.domain.health.condition import Condition
from grampus.protocol import Register


class UnisolatedWorkers:
    def __init__(self, registrations: Mapping[int, Register]) -> None:
        """`registrations` has the connected workers at any time, by session."""
        self._registrations = registrations
        self._teams: dict[int, set[str]] = {}

    def add(self, session: int, team: str) -> None:
        self._teams.setdefault(session, set()).add(team)

    def clear(self) -> None:
        self._teams.clear()

    def conditions(self) -> Iterator[Condition]:
        for session, teams in list(self._teams.items()):
            worker = self._registrations.get(session)
            if worker is None or worker.isolation != NONE:
                del self._teams[session]
            elif len(teams) > 1:
                cause = f"worker {worker.name} runs several teams' tasks, but can't isolate them"
                yield Condition("no_isolation", worker.name, cause, worker.isolation_gap, "warning")
