"""Keeps the processes of an attempt together, so that all of them can be ended and none is missed.

Two kinds are defined here, the third one in `cgroup`. All promise: when the shim has no child left
and `is_empty` returns True, no process of the attempt is left.

`pid-namespace`: the shim is the init of a PID namespace with a `/proc` of its own. A process that
loses its parent becomes a child of the shim, `kill(-1)` reaches all of them, and when the shim dies
for any reason, the kernel kills the others. PIDs are unique among all such namespaces of the
machine (`pid_range`). Without root a user namespace is needed around it, in which only the user's
own uid and gid exist: there setuid programs (sudo) do not work, and files of other users seem to
belong to `nobody`.

`subreaper`: the shim is a child subreaper. A process that loses its parent becomes its child here
too, but the processes are found by walking `/proc`. When the shim is killed, they become children
of the warden, which is also a subreaper and ends them.

Only the main thread of the warden may fork a shim: the parent-death signal is sent when the forking
*thread* ends.
"""

from __future__ import annotations

import ctypes
import os
import signal
import struct
import sys
from collections.abc import Sequence
from typing import Protocol

from grampus.system.landlock import abi_version
from grampus.system.syscalls import forbid_new_privileges
from grampus.worker.process.hidden_data import hide_paths
from grampus.worker.process.isolation import landlock
from grampus.worker.process.isolation.mounting import mount_walls
from grampus.worker.process.isolation.walls import HiddenPaths, Walls
from grampus.worker.process.pids.pid_numbers import PidNumbers
from grampus.worker.process.process_tree import descendants
from grampus.worker.process.shown_folders import ShownFolders

_CLONE3 = 435
_NEWNS, _NEWUSER, _NEWPID = 0x0002_0000, 0x1000_0000, 0x2000_0000
_MS_NOSUID, _MS_NODEV, _MS_NOEXEC, _MS_REC, _MS_SLAVE = 2, 4, 8, 0x4000, 0x80000
_NEWIPC = 0x0800_0000
_MNT_DETACH = 2
_PR_SET_PDEATHSIG, _PR_SET_CHILD_SUBREAPER = 1, 36

# PyDLL does not release the GIL during a call. The child of clone3 must hold it.
_libc = ctypes.PyDLL(None, use_errno=True)
_libc.syscall.restype = ctypes.c_long


class Containment(Protocol):
    """A way to fork a shim, and to reach all processes below it."""

    name: str

    def fork(self, slot: int) -> int:
        """Forks the shim. Returns its PID in the warden and 0 in the shim. Raises OSError if not
        allowed."""
        ...

    def enter(self) -> None:
        """Called first in the shim. Sets up the containment; raises OSError if the system does not
        allow it."""
        ...

    def hide_folder(self, path: str) -> None:
        """Called in the shim. Mounts a file system in memory on this folder, which only the
        processes of the shim can see. Does nothing in kinds without mounts of their own."""
        ...

    def show_folder(self, path: str) -> None:
        """Called in the shim. Unmounts the file system of `hide_folder`, with all of its files."""
        ...

    def mount_folders(
        self, folders: Sequence[tuple[str, str]], read_only: Sequence[tuple[str, str]]
    ) -> None:
        """Called in the shim. Makes each folder appear at a second path, until `unmount_folders`.
        Raises OSError."""
        ...

    def unmount_folders(self) -> None: ...

    def check_pids(self, newest: int | None = None) -> None:
        """Called in the shim when an attempt has started, and regularly while it runs, to keep PIDs
        in their range. `newest` is the PID of its main process, if that was just started."""
        ...

    def signal(self, number: int) -> None:
        """Called in the shim. Sends a signal to every process of the attempt, if there is any."""
        ...

    def is_empty(self) -> bool:
        """Called in the shim when it has no child left. Returns True if no process is left
        elsewhere."""
        ...

    def kill_remaining(self, slot: int) -> bool:
        """Called in the warden when the shim of the slot has been reaped. Sends KILL to the
        processes that it left. Returns True if none exists, except those that became children of
        the warden."""
        ...


class PidNamespace:
    name = "pid-namespace"

    def __init__(self, numbers: PidNumbers | None = None) -> None:
        self._uid, self._gid = os.geteuid(), os.getegid()
        self._numbers = numbers or PidNumbers()
        #: What new shims hide from their attempts.
        self.hidden = HiddenPaths()
        self._shown = ShownFolders(_mount, self.show_folder)

    def fork(self, slot: int) -> int:
        flags = _NEWPID | _NEWNS | (_NEWUSER if self._uid else 0)
        # flags, pidfd, child_tid, parent_tid, exit_signal, and six that are not used.
        arguments = struct.pack("11Q", flags, 0, 0, 0, signal.SIGCHLD, 0, 0, 0, 0, 0, 0)
        pid: int = _libc.syscall(_CLONE3, arguments, ctypes.c_long(len(arguments)))
        if pid < 0:
            raise _last_error("clone3")
        return pid

    def enter(self, walls: Walls | None = None, *, locks: bool = True) -> None:
        """A process that mounts nothing else needs no `locks`."""
        _prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
        self._set_up()
        if walls is None:
            hide_paths(self.hidden, _mount)
            return
        if _libc.unshare(_NEWIPC) != 0:
            raise _last_error("unshare")
        if self._uid:  # With one of these, a task could mount its worker's cgroup writable.
            _write("/proc/sys/user/max_cgroup_namespaces", "0")
        mount_walls(walls, _mount)
        if self._uid and locks:
            _lock_mounts()
        forbid_new_privileges()

    def fork_nested(self) -> int:
        """Forks a shim below a fork server, in a PID namespace within that of its caller.

        The caller must be an ordinary fork of the server, so that libraries such as BLAS have
        stopped their threads, and it exits afterwards. Their fork handlers don't run again: every
        shim has the PID 1, which OpenMP would take for a second copy of itself. There is no
        parent-death signal, because the end of the outer namespace ends this one too.
        """
        pid = self.fork(0)
        if pid == 0:
            self._set_up()
        return pid

    def _set_up(self) -> None:
        """Maps the user, mounts `/proc`, and claims a range of PIDs."""
        if self._uid:
            _write("/proc/self/setgroups", "deny")
            _write("/proc/self/uid_map", f"{self._uid} {self._uid} 1")
            _write("/proc/self/gid_map", f"{self._gid} {self._gid} 1")
        # Later mounts of the machine below a shared mount appear here too; for other changes the
        # warden replaces its shims (`mounts`). Mounts that are made here do not reach the machine.
        _mount(b"none", b"/", None, _MS_REC | _MS_SLAVE)
        _mount(b"proc", b"/proc", b"proc", _MS_NOSUID | _MS_NODEV | _MS_NOEXEC)
        self._numbers.claim_range()

    def hide_folder(self, path: str) -> None:
        flags = _MS_NOSUID | _MS_NODEV | _MS_NOEXEC
        _mount(b"grampus", os.fsencode(path), b"tmpfs", flags, b"mode=0700,size=4m")

    def show_folder(self, path: str) -> None:
        if _libc.umount2(os.fsencode(path), _MNT_DETACH) != 0:
            raise _last_error(f"umount {path}")

    def mount_folders(
        self, folders: Sequence[tuple[str, str]], read_only: Sequence[tuple[str, str]]
    ) -> None:
        self._shown.show(folders)
        self._shown.show_read_only(read_only)

    def unmount_folders(self) -> None:
        self._shown.remove()

    def check_pids(self, newest: int | None = None) -> None:
        self._numbers.check_range(newest)

    def signal(self, number: int) -> None:
        try:
            os.kill(-1, number)
        except ProcessLookupError:
            return

    def is_empty(self) -> bool:
        return True

    def kill_remaining(self, slot: int) -> bool:
        return True


class SharedMounts:
    """Kinds whose shims have the mounts of the machine, so that no folder can be hidden."""

    def hide_folder(self, path: str) -> None:
        """Does nothing."""

    def show_folder(self, path: str) -> None:
        """Does nothing."""

    def mount_folders(
        self, folders: Sequence[tuple[str, str]], read_only: Sequence[tuple[str, str]]
    ) -> None:
        raise OSError("its containment has no mounts of its own")

    def unmount_folders(self) -> None:
        """Does nothing."""


class Subreaper(SharedMounts):
    name = "subreaper"

    def fork(self, slot: int) -> int:
        return os.fork()

    def enter(self) -> None:
        # There is no parent-death signal: a killed shim could not end its attempt. The shim detects
        # the death of the warden by the end of its connection.
        become_subreaper()

    def check_pids(self, newest: int | None = None) -> None:
        """Does nothing: its processes have PIDs of the machine, which are unique."""

    def signal(self, number: int) -> None:
        for pid in descendants(os.getpid()):
            try:
                os.kill(pid, number)
            except (ProcessLookupError, PermissionError):
                continue  # It has ended or belongs to another user: then it is reported as stuck.

    def is_empty(self) -> bool:
        return True

    def kill_remaining(self, slot: int) -> bool:
        return True


def enter_with_walls(containment: Containment, walls: Walls | None) -> None:
    """Like `enter`, for a shim that serves only one team if it has `walls`."""
    if isinstance(containment, PidNamespace):
        containment.enter(walls)
        if walls is not None:
            forbid_imports()
        return
    containment.enter()
    if walls is not None:
        landlock.restrict(walls, abi_version())


def forbid_imports() -> None:
    """In a team's mounts, its tasks can put their own files at the path of the worker's Python."""
    sys.meta_path.clear()


def _lock_mounts() -> None:
    """A shim mounts and unmounts at paths that tasks can replace with links, which must not uncover
    anything. The kernel locks the mounts that it copies from another user namespace."""
    if (pid := os.fork()) == 0:
        if _libc.unshare(_NEWUSER | _NEWNS) == 0:
            os.kill(os.getpid(), signal.SIGSTOP)
        os._exit(1)
    if not os.WIFSTOPPED(os.waitpid(pid, os.WUNTRACED)[1]):
        raise PermissionError("nested user namespaces aren't allowed")
    try:
        with open(f"/proc/{pid}/ns/mnt", "rb") as copy:
            if _libc.setns(copy.fileno(), _NEWNS) != 0 or _libc.unshare(_NEWNS) != 0:
                raise _last_error("locking the mounts")
    finally:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


def become_subreaper() -> None:
    """Makes this process the parent of all descendants that lose theirs."""
    _prctl(_PR_SET_CHILD_SUBREAPER, 1)


def _last_error(what: str) -> OSError:
    """Returns the OSError for the errno of the last call of the C library."""
    number = ctypes.get_errno()
    return OSError(number, f"{what}: {os.strerror(number)}")


def _prctl(option: int, value: int) -> None:
    if _libc.prctl(option, ctypes.c_ulong(value), *[ctypes.c_ulong(0)] * 3) != 0:
        raise _last_error("prctl")


def _mount(
    source: bytes, target: bytes, kind: bytes | None, flags: int, options: bytes | None = None
) -> None:
    if _libc.mount(source, target, kind, ctypes.c_ulong(flags), options) != 0:
        raise _last_error(f"mount {target.decode()}")


def _write(path: str, text: str) -> None:
    with open(path, "w") as file:
        file.write(text)
