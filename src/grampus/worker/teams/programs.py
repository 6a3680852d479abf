"""Opens the folders of the worker's programs that a team's own home or `/tmp` would hide.

Otherwise a task would run the next program of the same name. Rule: nothing that is closed for
another reason opens, and a link never leads to a folder of another name, such as `~/.ssh`.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from grampus.worker.process.isolation.walls import Walls, is_within
from grampus.worker.teams.paths import NodePaths, account_homes, only_replaced, split_team_paths

SEARCH_PATHS = ("PATH", "LD_LIBRARY_PATH")
#: What the programs in a `bin` need beside it. The rest of its parent may hold logins.
_LIBRARIES = ("lib", "lib64", "libexec")
#: The sign of each kind of environment, and what its programs also need.
_OF_ENVIRONMENT = {"pyvenv.cfg": ("pyvenv.cfg", "share"), "conda-meta": ("share", "ssl")}
#: A version manager's scripts. Without its other files they fail, or run another version.
_SHIMS = "shims"


def searched_folders(env: Mapping[str, str], variable: str) -> list[str]:
    entries = filter(os.path.isabs, env.get(variable, "").split(os.pathsep))
    return list(dict.fromkeys(os.path.normpath(each) for each in entries if os.path.isdir(each)))


def find_program_paths(
    env: Mapping[str, str], node: NodePaths, walls: Walls, *, has_mounts: bool, is_team: bool = True
) -> list[str]:
    """Returns the paths to add to `walls.read_only`. `env` has the variables of tasks. Without
    `is_team`, the walls are only an example, and it doesn't look into their folders."""
    homes = account_homes()
    granted, denied = split_team_paths(node.team_paths, "")
    restricted = {*set(walls.closed).difference(homes), *node.list_closed(), *denied}
    # The walls already say what applies in these.
    decided = _with_real({*restricted, *granted, *walls.read_only, *walls.writable})
    closed = _with_real({*restricted, *walls.closed})

    def may_open(path: str) -> bool:
        spellings = _with_real({path})
        return (
            len(set(map(os.path.basename, spellings))) == 1
            and os.path.basename(path) != _SHIMS
            and not any(is_within(each, folder) for each in spellings for folder in decided)
            and not any(is_within(folder, each) for each in spellings for folder in closed)
        )

    found, moved = set[str](), _moved_folders()
    for folder in (each for name in SEARCH_PATHS for each in searched_folders(env, name)):
        hides_own = is_team and has_mounts and folder not in moved
        if may_open(folder) and not (hides_own and _has_own_files(folder, walls)):
            for path in filter(may_open, (folder, *_needed_beside(Path(folder), homes))):
                found.update(only_replaced([os.path.realpath(path)], has_mounts=has_mounts))
                if has_mounts and _own_place(path, walls):  # The way to it may be a hidden link.
                    found.add(path)
    return sorted(path for path in found if not any(is_within(path, x) for x in found - {path}))


def with_programs(walls: Walls, programs: list[str], *, has_mounts: bool) -> Walls:
    """Adds the result of `find_program_paths` to the walls of tasks."""
    places = _moved_folders() if has_mounts else {}
    return replace(
        walls,
        read_only=(*walls.read_only, *(path for path in programs if path not in places)),
        moved=tuple((path, places[path]) for path in programs if path in places),
    )


def with_moved_folders(env: Mapping[str, str]) -> dict[str, str]:
    """Returns variables that search each moved folder right after the team's own."""
    return _with_entries(env, {path: (path, place) for path, place in _moved_folders().items()})


def with_own_folders(env: Mapping[str, str], home: Path) -> dict[str, str]:
    """Gives the same order without mounts, where the team's `home` has a path of its own."""
    pairs = {path: (f"{home}/.local/{os.path.basename(path)}", path) for path in _moved_folders()}
    return _with_entries(env, pairs)


def _with_entries(env: Mapping[str, str], pairs: Mapping[str, tuple[str, str]]) -> dict[str, str]:
    changed = dict(env)
    for variable in env.keys() & SEARCH_PATHS:
        entries: list[str] = []
        for entry in env[variable].split(os.pathsep):
            entries += pairs.get(os.path.normpath(entry), [entry])
        changed[variable] = os.pathsep.join(entries)
    return changed


def _moved_folders() -> dict[str, str]:
    """A team installs its own programs in these, so it finds the account's at another path."""
    return {
        f"{spelling}/.local/{name}": f"{os.path.realpath(home)}/.local/worker/{name}"
        for home in account_homes()
        for spelling in _with_real({home})
        for name in ("bin", "lib")
    }


def _with_real(paths: set[str]) -> set[str]:
    return paths | set(map(os.path.realpath, paths))


def _needed_beside(folder: Path, homes: list[str]) -> Iterator[str]:
    prefix = folder.resolve().parent
    # These are no installation's own: `pip install --user` writes to ~/.local/lib.
    common = _with_real({"/tmp", "/var/tmp", *homes, *(f"{home}/.local" for home in homes)})
    if folder.name not in ("bin", "sbin") or str(prefix) in common:
        return
    signs = [sign for sign in _OF_ENVIRONMENT if os.path.exists(prefix / sign)]
    for name in (*_LIBRARIES, *(each for sign in signs for each in _OF_ENVIRONMENT[sign])):
        if os.path.exists(prefix / name) and not os.path.islink(prefix / name):
            yield str((folder.parent if folder.parent.resolve() == prefix else prefix) / name)


def _own_place(path: str, walls: Walls) -> str:
    """Returns the team's own path that appears at this one, or ""."""
    for own, replaced in walls.replacing:  # Homes come first, and may be below /tmp.
        if path.startswith(f"{replaced}/"):
            return own + path.removeprefix(replaced)
    return ""


def _has_own_files(folder: str, walls: Walls) -> bool:
    """What a team has installed at that path stays visible. Empty files are mount points."""
    with suppress(OSError), os.scandir(_own_place(folder, walls)) as entries:
        return any(x.is_symlink() or (x.is_file() and x.stat().st_size) for x in entries)
    return False
