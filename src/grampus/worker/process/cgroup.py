"""The containment `cgroup`: the processes of each slot are in a cgroup v2 folder of their own.

    PARENT/grampus-<instance>/slot<K>     the shim of slot K and all processes of its attempt
    PARENT/grampus-<instance>/shims       shims that are just ending the attempt in their slot

PARENT is the warden's own cgroup, or the root of the mount if the warden may not write to its own.
A process stays in the folder in which it was forked, whatever happens to its parent, session and
environment. `cgroup.kill` reaches all processes of a folder in one step, including those that are
being forked. A shim that ends its attempt first moves itself to `shims`, and back when the slot's
folder is empty. An attempt that ends by itself needs no such move.

A task with the right to write there can move itself out of its folder. The shim is therefore a
subreaper too: signals also go to its descendants, and an attempt is over only when the folder is
empty and the shim has no child left. The folders of a warden that was killed are emptied and
removed by the next warden, which reads their name from the lock file.

Others may remove an empty folder at any time, as systemd does when it restarts a unit. A shim that
finds one missing makes it again and reopens its files.
"""

from __future__ import annotations

import contextlib
import errno
import os
import signal
import time
from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

from grampus.worker.process.containment import SharedMounts, become_subreaper
from grampus.worker.process.process_tree import descendants

_PREFIX = "grampus-"
#: How long to wait for a folder to freeze, in seconds. Then the signal is sent all the same.
_FREEZE_TIMEOUT_S = 0.02
#: The errors for a path in a removed folder, and for a file that was opened before the removal.
_REMOVED = (errno.ENOENT, errno.ENODEV)
#: How often one step may find a folder removed.
_MAX_REPAIRS = 3
_T = TypeVar("_T")


class Cgroup(SharedMounts):
    """The cgroup folders of one warden. `open`, `fork` and `kill_remaining` run in the warden, all
    other methods in the shim."""

    name = "cgroup"

    def __init__(self, folder: str) -> None:
        #: Folder of this warden, from `folder_of`.
        self.folder = folder
        # Set in the shim: the slot's folder, and open files of both folders.
        self._slot = ""
        self._aside = self._inside = self._events = self._kill = self._freeze = -1
        self._opened: list[int] = []
        #: Whether the shim has moved itself out of the slot's folder.
        self._is_outside = False

    def open(self) -> None:
        """Makes the folders. Called first, in the warden. Raises OSError if cgroups cannot be used
        here."""
        os.mkdir(self.folder, 0o755)
        os.mkdir(self._shims_folder)
        if not os.access(f"{self._shims_folder}/cgroup.kill", os.W_OK):
            raise OSError(2, "there is no cgroup.kill, which needs Linux 5.14")

    def fork(self, slot: int) -> int:
        folder = self._slot_folder(slot)
        self._make_folders(folder)
        pid = os.fork()
        if pid == 0:
            self._slot = folder
        return pid

    def enter(self) -> None:
        become_subreaper()
        # Move out and in once now: a shim that may not move out could not kill its attempt later.
        self._with_files(self._move_out)
        self._with_files(self._move_in)

    def check_pids(self, newest: int | None = None) -> None:
        """Does nothing: its processes have PIDs of the machine, which are unique."""

    def signal(self, number: int) -> None:
        self._with_files(lambda: self._signal(number))

    def is_empty(self) -> bool:
        if not self._is_outside:
            return os.pread(self._inside, 64, 0) == b"%d\n" % os.getpid()
        # `cgroup.kill` returns before all processes have ended.
        if b"populated 0" not in self._with_files(self._read_events):
            return False
        self._with_files(self._move_in)
        return True

    def kill_remaining(self, slot: int) -> bool:
        return _is_emptied(self._slot_folder(slot))

    def _signal(self, number: int) -> None:
        if not self._is_outside:
            self._move_out()
        if number == signal.SIGKILL:
            os.write(self._kill, b"1")
            _signal_all(number, descendants(os.getpid()))
            return
        # Frozen processes cannot fork, so the list below is complete.
        os.write(self._freeze, b"1")
        try:
            deadline = time.monotonic() + _FREEZE_TIMEOUT_S
            while b"frozen 1" not in self._read_events() and time.monotonic() < deadline:
                os.sched_yield()
            _signal_all(number, {*_pids_in(self._slot), *descendants(os.getpid())})
        finally:
            try:
                os.write(self._freeze, b"0")
            except OSError as error:
                if error.errno not in _REMOVED:  # Repeating the step would send the signal twice.
                    raise

    def _move_out(self) -> None:
        os.write(self._aside, b"0")
        self._is_outside = True

    def _move_in(self) -> None:
        os.write(self._inside, b"0")
        self._is_outside = False

    def _read_events(self) -> bytes:
        return os.pread(self._events, 4096, 0)

    def _with_files(self, step: Callable[[], _T]) -> _T:
        """Runs a step that uses the open files, and repeats it if a folder had been removed."""
        repairs = 0
        while True:
            try:
                if not self._opened:
                    self._open_files()
                return step()
            except OSError as error:
                if error.errno not in _REMOVED or repairs == _MAX_REPAIRS:
                    raise
            repairs += 1
            while self._opened:
                os.close(self._opened.pop())

    def _open_files(self) -> None:
        self._make_folders(self._slot)
        self._aside = self._open_file(f"{self._shims_folder}/cgroup.procs", os.O_WRONLY)
        self._inside = self._open_file(f"{self._slot}/cgroup.procs", os.O_RDWR)
        self._events = self._open_file(f"{self._slot}/cgroup.events", os.O_RDONLY)
        self._kill = self._open_file(f"{self._slot}/cgroup.kill", os.O_WRONLY)
        self._freeze = self._open_file(f"{self._slot}/cgroup.freeze", os.O_WRONLY)

    def _open_file(self, path: str, flags: int) -> int:
        self._opened.append(os.open(path, flags))
        return self._opened[-1]

    def _make_folders(self, slot_folder: str) -> None:
        for folder in (self.folder, self._shims_folder, slot_folder):
            with contextlib.suppress(FileExistsError):
                os.mkdir(folder, 0o755)

    @property
    def _shims_folder(self) -> str:
        return f"{self.folder}/shims"

    def _slot_folder(self, slot: int) -> str:
        return f"{self.folder}/slot{slot}"


def folder_of(instance: str) -> str:
    """Returns the folder for a warden of this instance. Raises OSError if there is no usable
    parent."""
    for home in own_folders():
        if os.access(home, os.W_OK | os.X_OK) and os.access(f"{home}/cgroup.procs", os.W_OK):
            return f"{home}/{_PREFIX}{instance}"
    found = ", ".join(own_folders())
    raise OSError(1, f"no write permission: {found}" if found else "no cgroup v2 is mounted")


def is_folder_of(folder: str, instance: str) -> bool:
    """Returns True if a path, which may come from a damaged file, is the folder of this
    instance."""
    return os.path.isabs(folder) and os.path.basename(folder) == f"{_PREFIX}{instance}"


def clear(folder: str) -> bool:
    """Sends KILL to all processes in the folder; removes it if it is empty. Returns True when it no
    longer exists."""
    if not os.path.isdir(folder):
        return True
    if not _is_emptied(folder):
        return False
    try:
        for each in reversed([folder, *_subfolders(folder)]):
            os.rmdir(each)
    except OSError:
        # The mount may have become read-only. Then the empty folder stays, and does no harm.
        return not os.access(folder, os.W_OK)
    return True


def _is_emptied(folder: str) -> bool:
    """Returns True if the folder has no process. Else sends KILL; the caller must call it again."""
    try:
        if b"populated 0" in _read(f"{folder}/cgroup.events"):
            return True
        kill = os.open(f"{folder}/cgroup.kill", os.O_WRONLY)
    except FileNotFoundError:
        return True
    except OSError:
        return False
    try:
        os.write(kill, b"1")
    except OSError:
        return False  # The folder was just removed, or is no longer writable.
    finally:
        os.close(kill)
    return False


def _signal_all(number: int, pids: Iterable[int]) -> None:
    for pid in pids:
        try:
            os.kill(pid, number)
        except (ProcessLookupError, PermissionError):
            continue  # It has ended or belongs to another user: then it is reported as stuck.


def _pids_in(folder: str) -> Iterator[int]:
    """Yields the processes of the folder and of those below it, which an attempt may have made."""
    for each in (folder, *_subfolders(folder)):
        with contextlib.suppress(OSError):
            # 0 stands for a process that is not visible in this PID namespace.
            yield from (pid for pid in map(int, _read(f"{each}/cgroup.procs").split()) if pid)


def _subfolders(folder: str) -> list[str]:
    """Returns all folders below, parents first."""
    found = [folder]
    for each in found:
        with contextlib.suppress(OSError), os.scandir(each) as entries:
            found += [entry.path for entry in entries if entry.is_dir(follow_symlinks=False)]
    return found[1:]


def own_folders(controller: str = "") -> list[str]:
    """Returns, for each cgroup v2 mount, the cgroup of this process and the root of the mount. With
    `controller`, it returns them for the mounts of cgroup v1 that have it."""
    lines = (line.split(":", 2) for line in _read("/proc/self/cgroup").decode().splitlines())
    own = next((line[2] for line in lines if line[2:] and controller in line[1].split(",")), "/")
    homes: list[str] = []
    for line in _read("/proc/self/mountinfo").decode().splitlines():
        before, _, after = line.partition(" - ")
        kind, *_, options = after.split()
        is_v1 = kind == "cgroup" and controller in options.split(",")
        if is_v1 if controller else kind == "cgroup2":
            root, mount = (_unescape(text) for text in before.split()[3:5])
            inner = own if root == "/" else own.removeprefix(root) if _is_within(own, root) else "/"
            homes += [(mount + inner).rstrip("/"), mount]
    return list(dict.fromkeys(home for home in homes if os.path.isdir(home)))


def _is_within(path: str, root: str) -> bool:
    return path == root or path.startswith(f"{root}/")


def _unescape(text: str) -> str:
    """Replaces the octal escapes of mountinfo for spaces, tabs, newlines and backslashes."""
    for code in (" ", "\t", "\n", "\\"):
        text = text.replace(f"\\{ord(code):03o}", code)
    return text


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()
