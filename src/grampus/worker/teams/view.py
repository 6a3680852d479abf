"""Tells the worker what a path means to a team's tasks."""

from __future__ import annotations

import os
from collections.abc import Container, Iterable, Mapping

from grampus.system.team_files import is_team_path
from grampus.tasks.failure import TaskFailure
from grampus.worker.process.isolation.walls import Walls, is_within
from grampus.worker.teams.folders import TeamFolders


class TeamView:
    walls: Walls

    def __init__(self, folders: TeamFolders, *, has_mounts: bool) -> None:
        """Call `update` next."""
        self.team, self.has_mounts = folders.team, has_mounts
        #: The team's folder, as the worker spells it and without links.
        self.prefix, self.top = str(folders.top), os.path.realpath(folders.top)
        #: For each path that the team sees, the same one on the disk, or None if it is closed.
        self._places: dict[str, str | None] = {}
        self._real_places: dict[str, str | None] = {}

    def update(self, walls: Walls, team_paths: Iterable[str]) -> None:
        places: dict[str, str | None] = dict.fromkeys(map(os.path.realpath, walls.closed))
        if self.has_mounts:
            places |= {os.path.realpath(x): os.path.realpath(own) for own, x in walls.replacing}
        opened = {path: os.path.realpath(path) for path in (*walls.read_only, *walls.writable)}
        places |= {real: real for real in opened.values()}
        opened |= {path: os.path.realpath(folder) for folder, path in walls.moved}
        self._real_places = {**places, **opened}
        self._places = places | {path: path for path in opened}
        self._own = {opened[path] for path in walls.writable if is_team_path(path)}
        #: What decides the view. It is the same on workers with the same settings.
        self.settings = (self.team, self.has_mounts, sorted(team_paths))
        self.walls = walls

    @property
    def places(self) -> Mapping[str, str | None]:
        return self._places

    def without_links(self, path: str) -> str | None:
        """Like `on_disk`, but it resolves the machine's links to the folders in the walls."""
        places = self._real_places
        place = places.get(folder := _nearest(path, places), "")
        return None if place is None else place + path.removeprefix(folder)

    def is_own(self, path: str) -> bool:
        """Returns True for what the team can change, and no other team can."""
        places = self._real_places
        return places.get(_nearest(path, places)) in self._own

    def on_disk(self, path: str) -> str | None:
        """Returns None for a closed path. It doesn't follow links."""
        folder = _nearest(path, self._places)
        place = self._places.get(folder, "")
        return None if place is None else place + path.removeprefix(folder)

    def leads_to_own(self, folder: str) -> bool:
        """Returns True for the parents of what the team sees, which may be only mount points."""
        return any(place and is_within(path, folder) for path, place in self._places.items())

    def rule_for(self, path: str) -> str:
        """Returns the path in the walls that decides about this one, or ""."""
        return _nearest(path, self._places)

    def require_open(self, path: str, option: str) -> None:
        """Raises TaskFailure if a task's option names a path of the machine that it can't see."""
        place = self.on_disk(real := os.path.realpath(path))
        if place != real and not (place and os.path.exists(place)):
            text = f"{option}: {path} is closed to the team {self.team}"
            raise TaskFailure(f"{text}: see the worker's setting team_paths")


def _nearest(path: str, folders: Container[str]) -> str:
    while path and path not in folders:
        path = path.rpartition("/")[0]
    return path
