"""Names the largest folders of a worker whose disk is nearly full."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from grampus.domain.scalars.size import describe_size
from grampus.system.team_files import TEAMS
from grampus.worker.disk.usage import measure
from grampus.worker.teams.folders import TeamFolders, list_teams

_MAX_NAMED, _MAX_TEXT = 3, 280
#: How long it measures each folder, in seconds.
_MEASURE_S = 1.0


def describe_largest(worker: Path, temporary: str) -> str:
    """`temporary` is the worker's `TMPDIR`. It blocks, and raises OSError."""
    device = os.stat(worker).st_dev
    folders = dict(_list_folders(worker))
    if not worker.is_relative_to(temporary):
        folders[temporary] = ""
    sizes = {path: measure([path], device, _MEASURE_S).size for path in folders}
    largest = sorted(filter(sizes.get, sizes), key=sizes.__getitem__, reverse=True)[:_MAX_NAMED]
    named = [f"{path} ({folders[path]}{describe_size(sizes[path])})" for path in largest]
    while len(named) > 1 and len(", ".join(named)) > _MAX_TEXT:
        named.pop()
    return ", ".join(named).encode(errors="replace").decode()[-_MAX_TEXT:]


def _list_folders(worker: Path) -> Iterator[tuple[str, str]]:
    """Yields each folder with the words for its team. The worker frees its other ones itself."""
    for name in ("attempts", "checkpoints", "copies", "home", "files"):
        yield str(worker / name), ""
    for team in list_teams(worker) if (worker / TEAMS).exists() else ():
        own = TeamFolders(worker, team)
        for folder in (own.tmp, own.home, own.own):
            yield str(folder), f"team {team}, "
