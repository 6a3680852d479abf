"""Finds what keeps a worker with mounts below the level `full`.

A mount covers the entry that exists when a shim starts. It misses one that is created later, and
the kernel drops it when the entry is replaced.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from grampus.system.mount_table import list_mounts
from grampus.worker.process.isolation.mounting import COVER, find_automounts
from grampus.worker.process.isolation.walls import Walls, is_within
from grampus.worker.teams.folders import TeamFolders
from grampus.worker.teams.paths import NodePaths, read_only_paths, split_team_paths, walls_for_tasks

#: No pattern but `*` fits it.
STRANGER = "/"
_DOCKER_SOCKETS = ("/run/docker.sock", "/var/run/docker.sock")


def find_gap(node: NodePaths, worker: Path) -> str:
    """Returns the first weakness of the machine's folders with its remedy, or ""."""
    if weak := find_weak_folder(node, worker):
        return (
            f"tasks can change {weak}, which has closed paths or the worker's programs below it."
            " Give that folder to root, and let nobody else write to it"
        )
    for team in _kinds_of_teams(node):
        walls = walls_for_tasks(node, TeamFolders(worker, team), (), ())
        expected = {*split_team_paths(node.team_paths, team)[1], node.bucket}
        for path in _in_open_folders(walls):
            if os.path.isfile(path):
                return (
                    f"running tasks could read {path} once it is replaced. Move it to the data"
                    " folder, or if it is a team's, list its whole folder in team_paths"
                )
            if path in expected and not os.path.exists(path):
                return f"running tasks could read {path} once it exists. Create that folder"
        if point := _find_automount(read_only_paths(node, team)):
            return (
                f"tasks can write to what gets automounted at {point}, in spite of :ro. List each"
                " mounted folder in team_paths, or mount them read-only and leave out :ro"
            )
    return ""


def _find_automount(folders: list[str]) -> str:
    for folder in folders:
        with suppress(OSError):
            os.statvfs(folder)  # This mounts the folder itself, as the start of a shim does.
    points = sorted(find_automounts(list_mounts()))
    return next((point for point in points for folder in folders if is_within(point, folder)), "")


def find_docker(node: NodePaths, worker: Path) -> str:
    """Like `find_gap`. A worker may pull images with Docker, which mounts any folder on request."""
    named = os.environ.get("DOCKER_HOST", "").removeprefix("unix://")
    for path in (named, *_DOCKER_SOCKETS):
        for team in _kinds_of_teams(node) if os.access(path, os.W_OK) else ():
            walls = walls_for_tasks(node, TeamFolders(worker, team), (), ())
            if _is_open(Path(os.path.realpath(path)).parent, _rules_of(walls)):
                return (
                    f"tasks can reach all files through {path}. Remove the worker's account from"
                    " that socket's group, and restart it. For images, install podman"
                )
    return ""


def _kinds_of_teams(node: NodePaths) -> list[str]:
    return [STRANGER, *sorted({entry.partition("=")[0] for entry in node.team_paths})]


def find_uncovered(walls: Walls, shim: int) -> str:
    """Returns a folder that `walls` close, but that an earlier shim still sees, or ""."""
    try:
        mounts = list_mounts(str(shim))
    except OSError:  # It has ended.
        return ""
    covered = {each.point for each in mounts if each.source == COVER}
    if not covered:  # It is still starting.
        return ""
    mounted = {each.point for each in mounts}
    exposed = set(_in_open_folders(walls))
    for path in filter(os.path.isdir, walls.closed):
        real = os.path.realpath(path)
        if real not in covered and (path in exposed or real in mounted):
            return path
    return ""


def _rules_of(walls: Walls) -> dict[str, bool]:
    hidden = (*walls.closed, *(path for _, path in walls.replacing))
    is_open = dict.fromkeys(map(os.path.realpath, (*walls.read_only, *walls.writable)), True)
    return is_open | dict.fromkeys(map(os.path.realpath, hidden), False)


def _in_open_folders(walls: Walls) -> Iterator[str]:
    """Yields the closed paths that only their own mount protects."""
    is_open = _rules_of(walls)
    for path in walls.closed:
        if _is_open(Path(os.path.realpath(path)).parent, is_open):
            yield path


def _is_open(folder: Path, rules: Mapping[str, bool]) -> bool:
    """The nearest rule decides."""
    above = map(str, (folder, *folder.parents))
    return next((rules[each] for each in above if each in rules), True)


def find_weak_folder(node: NodePaths, worker: Path) -> str:
    """Returns a folder through which a task could move a closed path out of its mount, or replace
    a program that the worker runs. Returns "" if there is none."""
    texts = (entry.partition("=")[2] for entry in node.team_paths)
    node = replace(node, team_paths=tuple(f"*={text}" for text in texts))
    walls = walls_for_tasks(node, TeamFolders(worker, "any"), (), ())
    granted = split_team_paths(node.team_paths, "any")[0]
    covered = (*walls.closed, *walls.read_only, *(path for _, path in walls.replacing))
    is_open = dict.fromkeys(map(os.path.realpath, covered), False)
    is_open |= {os.path.realpath(path): is_writable for path, is_writable in granted.items()}
    searched = [os.environ.get(name, "") for name in ("PATH", "LD_LIBRARY_PATH", "PYTHONPATH")]
    with suppress(FileNotFoundError):
        searched += [*sys.path[:1], os.getcwd()]  # `python -m` imports from there.
    programs = [os.path.abspath(f"{x}/any") for text in searched for x in text.split(":") if x]
    for path in (*walls.closed, *walls.read_only, *granted, *programs):
        for parent in (*Path(path).parents, *Path(os.path.realpath(path)).parents):
            real = Path(os.path.realpath(parent))
            if _is_open(real, is_open) and _can_change(real):
                return str(real)
    return ""


def _can_change(folder: Path) -> bool:
    with suppress(OSError):
        if not os.statvfs(folder).f_flag & os.ST_RDONLY:
            return folder.stat().st_uid == os.geteuid() or os.access(folder, os.W_OK)
    return False
