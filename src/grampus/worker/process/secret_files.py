"""Passes secrets to the process of an attempt, without writing them to a disk.

The runner gets all values through a memfd. A value that a task wants as a file is written to a
folder in `/dev/shm`. Where the shim has mounts of its own, it mounts a file system on that folder
that only its attempt sees; elsewhere all processes of the same user can read the files. They are
removed after the attempt: by the shim, by the warden if the shim was killed, and by the next warden
if both were killed.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress

from grampus.system.syscalls import memfd_create
from grampus.worker.process.warden_messages import LaunchSecrets

_PARENT = "/dev/shm"


def folder_of(instance: str, n: int) -> str:
    """Returns the folder for the files of attempt `n`. `instance` is that of its warden."""
    return f"{_PARENT}/grampus-{instance}-{n}"


def write_values(data: bytes) -> int:
    """Returns the descriptor of a file without a name that contains `data`."""
    fd = memfd_create("secrets")
    left = memoryview(data)
    while left:
        left = left[os.write(fd, left) :]
    os.lseek(fd, 0, os.SEEK_SET)
    return fd


def make_files(secrets: LaunchSecrets, hide: Callable[[str], None]) -> None:
    """Writes the files of an attempt. `hide` is `Containment.hide_folder`, which hides them from
    other attempts where that is possible. Raises OSError."""
    if not secrets.files:
        return
    if os.path.dirname(secrets.folder) != _PARENT:
        raise ValueError(f"{secrets.folder} is not a folder for secrets")
    try:
        remove_files(secrets.folder)
        os.mkdir(secrets.folder, 0o700)
        with suppress(OSError):  # Then it is as in a shim without mounts of its own.
            hide(secrets.folder)
        for name, path in secrets.files.items():
            fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
            with open(fd, "wb") as file:
                file.write(secrets.values[name].encode("utf-8", "surrogatepass"))
    except OSError as error:
        why = f"its secrets cannot be written to {_PARENT}: {error.strerror}"
        raise OSError(error.errno, why) from None


def link_files(secrets: LaunchSecrets, descriptors: list[int]) -> None:
    """Like `make_files`, under Landlock. All teams see `/dev/shm`, so the folder only gets links
    to this process's descriptors, which they can't follow. It adds the descriptors to the list."""
    if secrets.files:
        remove_files(secrets.folder)
        os.mkdir(secrets.folder, 0o700)
    for name, path in secrets.files.items():
        descriptors.append(write_values(secrets.values[name].encode("utf-8", "surrogatepass")))
        os.fchmod(descriptors[-1], 0o600)
        os.symlink(f"/proc/{os.getpid()}/fd/{descriptors[-1]}", path)


def remove_files(folder: str) -> None:
    """Removes the files of an attempt that is over, and their folder."""
    if folder and os.path.lexists(folder):
        import shutil  # Imported late: each fork of a shim would have to map its memory.

        shutil.rmtree(folder, ignore_errors=True)


def remove_all_files(instance: str) -> None:
    """Removes all files of the attempts of a warden that is gone."""
    prefix = os.path.basename(folder_of(instance, 0))[:-1]
    try:
        with os.scandir(_PARENT) as entries:
            found = [entry.path for entry in entries if entry.name.startswith(prefix)]
    except OSError:
        return
    for folder in found:
        remove_files(folder)
