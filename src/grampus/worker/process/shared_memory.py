"""A team's `/dev/shm`. The ranks of a job need the same one, even under two workers of a machine.

Each worker that uses it has a link beside it, and the last one to leave deletes it.
"""

from __future__ import annotations

import os
from contextlib import suppress

from grampus.system.team_files import TEAMS, team_key
from grampus.worker.process.output.files import remove_path

SHARED_MEMORY = "/dev/shm"
_PREFIX = "grampus-team-"


def shared_memory_of(team_folder: str, cluster: str) -> str:
    """Without a `cluster`, no other worker shares it."""
    owner = f"{cluster}/{os.geteuid()}/{os.path.basename(team_folder)}"
    return f"{SHARED_MEMORY}/{_PREFIX}{_digest(owner) if cluster else _id_of(team_folder)}"


def short_tmp_of(team_folder: str) -> str:
    """Returns the path for a link to the team's temporary folder. Kernels allow it 26 bytes."""
    return f"{SHARED_MEMORY}/grampus-{_id_of(team_folder)[-9:]}"


def use_shared_memory(team_folder: str, cluster: str) -> int:
    """Keeps it until `free_shared_memory`, and returns its inode. Raises OSError."""
    memory = shared_memory_of(team_folder, cluster)
    with suppress(FileExistsError):
        os.symlink(team_folder, f"{memory}.{_id_of(team_folder)}")
    os.makedirs(memory, 0o700, exist_ok=True)
    return os.stat(memory).st_ino


def free_shared_memory(folder: str) -> None:
    """Call it when no attempt is left in this worker's folder."""
    with suppress(OSError):
        for key in os.listdir(f"{folder}/{TEAMS}"):
            team_folder = f"{folder}/{TEAMS}/{key}"
            remove_path(short_tmp_of(team_folder))
            remove_path(shared_memory_of(team_folder, ""))
            for path in _list_paths():
                memory, _, user = path.rpartition(".")
                if user == _id_of(team_folder):
                    os.unlink(path)
                    _remove_if_unused(memory)


def _remove_if_unused(memory: str) -> None:
    links = [path for path in _list_paths() if path.startswith(f"{memory}.")]
    if not any(map(os.path.exists, links)):  # A worker whose folder is gone doesn't count.
        for path in (memory, *links):
            remove_path(path)


def _list_paths() -> list[str]:
    return [f"{SHARED_MEMORY}/{x}" for x in os.listdir(SHARED_MEMORY) if x.startswith(_PREFIX)]


def _id_of(team_folder: str) -> str:
    return _digest(os.path.realpath(team_folder))


def _digest(text: str) -> str:
    return team_key(text).partition("-")[2]
