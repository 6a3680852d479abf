"""Lists what a team's tasks and installers may reach on this machine."""

from __future__ import annotations

import os
import pwd
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from grampus.config import Config
from grampus.domain.definition.workflow_pattern import matches_workflow
from grampus.system import kept_release, user_folders
from grampus.system.worker_settings import READ_ONLY
from grampus.worker.process.isolation.walls import Walls, is_within
from grampus.worker.process.pids.pid_claims import CLAIM_FILE
from grampus.worker.process.shared_memory import (
    SHARED_MEMORY,
    shared_memory_of,
)
from grampus.worker.teams.closed_paths import mounts_within, other_mounts, other_nodes, secret_place
from grampus.worker.teams.folders import TeamFolders

_TEMPORARY = ("/tmp", "/var/tmp")


class NodePaths(Struct, frozen=True):
    """What the settings of a node close, and open."""

    closed: tuple[str, ...] = ()
    #: The setting of that name, as `PATTERN=PATH`.
    team_paths: tuple[str, ...] = ()
    #: Of the closed paths: the folders that may not exist yet, and the data and state folders.
    folders: tuple[str, ...] = ()
    data_and_state: tuple[Path, Path] | None = None
    #: The cluster's `file://` bucket, which the leader names.
    bucket: str = ""
    #: The cluster's ID. Its workers on one machine give a team the same shared memory.
    cluster: str = ""

    @classmethod
    def of(cls, config: Config, secrets: Iterable[Path] = ()) -> NodePaths:
        """`secrets` are the files that the command line names."""
        settings = user_folders.config_folder(os.environ, user_folders.home_folder(os.environ))
        folders = _absolute(config.state, config.log_dir, config.backup_dir, settings)
        key = config.tls_key or config.tls_certificate
        files = filter(None, (key, config.bucket_file, config.token_file, *secrets))
        closed = _absolute(config.data, config.checkpoint_dir, *map(secret_place, files))
        with suppress(OSError):  # These may lead to other disks.
            links = filter(Path.is_symlink, (*config.data.iterdir(), *config.data.glob("worker/*")))
            closed += _absolute(*links)
        own = config.data.absolute(), config.state
        return cls((*closed, *folders), config.team_paths, folders, own)

    def list_closed(self) -> set[str]:
        others = other_nodes(*self.data_and_state) if self.data_and_state else ()
        return {*self.closed, *others, *filter(None, [self.bucket])}


def _absolute(*paths: Path | str | None) -> tuple[str, ...]:
    return tuple(os.path.abspath(each) for each in paths if each)


def walls_for_tasks(
    node: NodePaths, folders: TeamFolders, read_only: Iterable[str], writable: Iterable[Path]
) -> Walls:
    """The last two arguments add what lies outside the team's folder."""
    granted, denied = split_team_paths(node.team_paths, folders.team)
    homes = account_homes()
    # The account's folder in there may appear later, with a systemd that runs any command.
    runtime = (os.environ.get("XDG_RUNTIME_DIR", ""), "/run/user")
    others = {*denied, *homes, *filter(os.path.isabs, runtime)}
    opened = set(map(os.path.realpath, granted))
    of_node = node.list_closed()
    closed = {each for each in others if os.path.realpath(each) not in opened} | of_node
    closed |= set(other_mounts([*closed, *mounts_within(of_node)]))
    secret = [os.path.realpath(each) for each in closed.difference(homes)]
    read_only = [
        path
        for path in read_only
        if not any(is_within(os.path.realpath(path), each) for each in (*secret, *opened))
    ]
    replacing = [(str(folders.home), home) for home in homes]
    replacing += [(str(folders.tmp), path) for path in _TEMPORARY if os.path.isdir(path)]
    if os.path.isdir(SHARED_MEMORY):
        replacing.append((shared_memory_of(str(folders.top), node.cluster), SHARED_MEMORY))
    readable = [
        *_installation([*closed, *(path for _, path in replacing)]),
        *(path for path, is_writable in granted.items() if not is_writable),
        *map(str, (folders.given, *read_only)),
    ]
    own = [folders.own, folders.home, folders.tmp, folders.given / "images" / "scratch", *writable]
    return Walls(
        str(folders.slots),
        tuple(sorted(closed)),
        tuple(readable),
        (*map(str, own), *filter(granted.get, granted), f"{SHARED_MEMORY}/{CLAIM_FILE}"),
        tuple(replacing),
        tuple(map(_inode, sorted((*closed, *readable, *granted, *map(str, own))))),
    )


def _inode(path: str) -> int:
    with suppress(OSError):
        return os.stat(path).st_ino
    return 0


def create_closed(node: NodePaths) -> None:
    """A folder that appears later would be open to the attempts that are running by then."""
    for folder in set(node.folders).difference(only_replaced(node.folders, has_mounts=True)):
        with suppress(OSError):
            os.makedirs(folder, 0o700, exist_ok=True)


def only_replaced(paths: Iterable[str], *, has_mounts: bool) -> list[str]:
    """Returns the paths below the folders of which each team has its own."""
    folders = (*account_homes(), *(_TEMPORARY if has_mounts else ()))
    starts = tuple(f"{os.path.realpath(each)}/" for each in folders)
    return [x for x in paths if x not in folders and os.path.realpath(x).startswith(starts)]


def walls_for_installers(tasks: Walls, folders: TeamFolders, programs: Iterable[str]) -> Walls:
    """They have another home, so that no task can change their settings or their cache."""
    logins = (f"{home}/.netrc" for home in account_homes())
    kept = (path for path in tasks.writable if path not in (str(folders.own), str(folders.home)))
    return replace(
        tasks,
        read_only=(*tasks.read_only, *programs, *logins),
        writable=(*kept, str(folders.build), str(folders.given / "environments")),
        replacing=tuple(
            (str(folders.build) if own == str(folders.home) else own, path)
            for own, path in tasks.replacing
        ),
    )


def account_homes() -> list[str]:
    """`HOME` comes first. A system account's home may be somebody else's folder, such as `/bin`."""
    homes = [os.environ.get("HOME", "")]
    with suppress(KeyError):
        homes.append(pwd.getpwuid(os.geteuid()).pw_dir)
    return [
        home
        for home in dict.fromkeys(os.path.abspath(each) for each in homes if os.path.isdir(each))
        if home not in ("/", *_TEMPORARY) and os.stat(home).st_uid == os.geteuid()
    ]


def split_team_paths(setting: Iterable[str], team: str) -> tuple[dict[str, bool], list[str]]:
    """Returns the team's paths, each with True if it is writable, and those of other teams."""
    granted, denied = dict[str, bool](), list[str]()
    for entry in setting:
        pattern, _, text = entry.partition("=")
        path = os.path.abspath(os.path.expanduser(text.removesuffix(READ_ONLY)))
        if matches_workflow(pattern, team):
            granted[path] = granted.get(path, False) or not text.endswith(READ_ONLY)
        else:
            denied.append(path)
    return granted, denied


def read_only_paths(node: NodePaths, team: str) -> list[str]:
    """Returns the real paths of the team's entries in `team_paths` that have `:ro`."""
    granted = split_team_paths(node.team_paths, team)[0]
    return [os.path.realpath(path) for path, is_writable in granted.items() if not is_writable]


def _installation(hidden: Iterable[str]) -> list[str]:
    """Returns the outermost folders of the worker's Python. None of them may be a hidden one."""
    # The first entry is only the folder in which the worker was started.
    imported = sys.path if sys.flags.safe_path else sys.path[1:]
    releases = os.path.dirname(kept_release.folder())  # A warden may use an earlier one.
    found = {sys.prefix, sys.base_prefix, kept_release.PACKAGE, releases, *imported}
    program = sys.executable
    while os.path.islink(program):
        program = os.path.abspath(os.path.join(os.path.dirname(program), os.readlink(program)))
        found.add(program)
    barred = {"/", *map(os.path.realpath, hidden)}
    paths = [x for x in found if os.path.isabs(x) and os.path.realpath(x) not in barred]

    def is_covered(path: str) -> bool:
        above = [each for each in (*paths, *barred) if each != path and is_within(path, each)]
        return max(above, key=len) in paths

    return sorted(path for path in paths if os.path.exists(path) and not is_covered(path))
