"""Shows member 0's folder to the executors of a helper, or else makes their writes fail.

Engines send the driver's absolute paths to their executors. A write that succeeded on the helper's
own disk would be missing from the result.
"""

from __future__ import annotations

import os
import shutil
import signal
import socket
import ssl
import subprocess
import sysconfig
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

from grampus.datasets.absolute_paths import WORK_PATH
from grampus.system import syscalls
from grampus.tasks.engines.link import SILENCE_S, Welcome, relay, stream_pair
from grampus.tasks.engines.local_disks import SHARED_MEMORY, LocalDisks, identity
from grampus.tasks.engines.member import Member
from grampus.tasks.engines.mounts import (
    NewEntries,
    bind_read_only,
    count_sshfs_mounts,
    make_mount_point,
)
from grampus.tasks.failure import TaskFailure

NO_SFTP_SERVER = "there is no sftp-server: install it (Debian: apt install openssh-sftp-server)"
_NO_MOUNTS = "tasks have no mounts of their own: allow user namespaces, as `grampus doctor` shows"
_SFTP_FOLDERS = "/usr/lib/openssh:/usr/libexec/openssh:/usr/lib/ssh:/usr/libexec/ssh:/usr/libexec"
#: Other members change the folder too, so nothing about it may be cached. Without `direct_io`, the
#: kernel also splits small writes, which is slow, and mixes up the lines that two members append.
_SSHFS_OPTIONS = (
    "passive,dir_cache=no,attr_timeout=0,entry_timeout=0,negative_timeout=0,"
    "direct_io,max_write=65536"
)
#: A kernel's packages rarely change, and an import looks at thousands of them.
_PACKAGE_OPTIONS = "passive,dir_cache=no,attr_timeout=1,entry_timeout=1,auto_cache"


def find_sftp_server() -> str | None:
    return shutil.which("sftp-server") or shutil.which("sftp-server", path=_SFTP_FOLDERS)


def why_no_sshfs() -> str:
    if shutil.which("sshfs") is None:
        return "there is no sshfs: install it (Debian: apt install sshfs)"
    try:
        os.close(os.open("/dev/fuse", os.O_RDWR))
    except OSError as error:
        return f"/dev/fuse can't be opened ({error.strerror}): give the worker access to it"
    return ""


class HelperFolder:
    """Create it before the process has threads. Raises TaskFailure and OSError."""

    def __init__(
        self,
        member: Member,
        welcome: Welcome,
        connect: Callable[[], ssl.SSLSocket],
        cleanup: ExitStack,
    ) -> None:
        self._member, self._own = member, member.place.folder
        self._sshfs: list[subprocess.Popen[bytes]] = []
        self._mount_count = 0
        #: The paths to mount, each with its options for sshfs.
        self._shared = {self._own: _SSHFS_OPTIONS}
        if kernel := welcome.kernel:
            _require_python(kernel.python)
            if kernel.copy:
                self._shared[kernel.copy] = _SSHFS_OPTIONS
            self._shared[kernel.packages] = _PACKAGE_OPTIONS
        self._disks = LocalDisks(member.place.scratch, welcome.disks)
        self.has_own_disks = bool(self._disks.unshared)
        self._new_entries: list[NewEntries] = []
        self._memory: NewEntries | None = None
        #: False if nobody would notice a result that executors write to this machine's disks.
        self.is_guarded = True
        self._log = Path(member.place.scratch, "sshfs.log")
        #: Why executors can't write to it, or "".
        self.obstacle = ""
        if os.path.isdir(welcome.folder) and identity(welcome.folder) == welcome.identity:
            shown = welcome.folder
        elif welcome.folder == self._own:
            shown = self._own
            self.obstacle = self._cover(welcome.obstacle or why_no_sshfs(), connect)
        else:
            shown, self.obstacle = self._imitate(welcome.folder, cleanup), _NO_MOUNTS
            self.is_guarded = self._disks.protect_with_landlock()
        is_inside = Path(member.cwd).is_relative_to(self._own)
        self.cwd = shown + member.cwd.removeprefix(self._own) if is_inside else member.cwd
        if kernel:
            if self.obstacle:
                raise TaskFailure(f"the notebook's folder can't be shared, because {self.obstacle}")
            self.cwd = kernel.cwd

    def check(self) -> None:
        if any(each.poll() is not None for each in self._sshfs):
            said = self._log.read_text(errors="replace").strip()[-500:]
            raise TaskFailure(f"it has lost member 0's folder, because sshfs has ended: {said}")
        if count_sshfs_mounts() < self._mount_count:
            raise TaskFailure("it has lost member 0's folder, because its mount point was deleted")

    def find_stray_file(self, *, is_last: bool = False) -> str:
        places: list[LocalDisks | NewEntries] = [*self._new_entries, self._disks]
        if is_last and self._memory:  # Until then, libraries pass arrays through its folders.
            places.append(self._memory)
        return next(filter(None, (each.find_file() for each in places)), "")

    def _cover(self, obstacle: str, connect: Callable[[], ssl.SSLSocket]) -> str:
        syscalls.unshare_mounts()
        read_only = self._disks.protect_with_mounts()
        inputs = {x: os.open(x, os.O_PATH) for x in self._member.reads if os.path.isdir(x)}
        for path in self._shared:
            if not any(str(parent) in self._shared for parent in Path(path).parents):
                make_mount_point(path, self._member.place.scratch)
        if self._disks.has_own_memory:
            self._memory = NewEntries(SHARED_MEMORY, self._member.place.scratch, in_memory=True)
        for path in read_only:
            if not Path(path).is_relative_to(self._own):
                self._new_entries.append(NewEntries(path, self._member.place.scratch))
        for path in self._shared:
            obstacle = obstacle or self._mount(path, connect)
        self._mount_count = count_sshfs_mounts()
        if obstacle:
            bind_read_only(self._own, self._own)
        for path, descriptor in inputs.items():
            bind_read_only(f"/proc/self/fd/{descriptor}", path)
            os.close(descriptor)
        if os.geteuid():
            syscalls.drop_capabilities()
        return obstacle

    def _mount(self, path: str, connect: Callable[[], ssl.SSLSocket]) -> str:
        """Mounts without `fusermount`, which is setuid. Returns why that failed, or ""."""
        uid, gid, program = os.geteuid(), os.getegid(), shutil.which("sshfs") or "sshfs"
        with (
            _start_relay(connect) as stream,
            open("/dev/fuse", "r+b", buffering=0) as device,
            self._log.open("ab") as log,
        ):
            options = f"fd={device.fileno()},rootmode=40000,user_id={uid},group_id={gid}"
            try:
                syscalls.mount("grampus", path, "fuse.sshfs", 0, options)
            except OSError as error:
                return f"FUSE can't be mounted ({error.strerror}): allow it for the worker"
            options = f"{self._shared[path]},uid={uid},gid={gid}"
            sshfs = subprocess.Popen(
                [program, "-f", "-o", options, f":{path}", f"/dev/fd/{device.fileno()}"],
                stdin=stream.fileno(),
                stdout=stream.fileno(),
                stderr=log,
                pass_fds=[device.fileno()],
                env={},  # A library path of the task could lead into the mount.
                preexec_fn=_outlast_executors,
            )
        self._sshfs.append(sshfs)
        return ""

    def _imitate(self, path: str, cleanup: ExitStack) -> str:
        """Without mounts, a link at member 0's path leads to a write-protected copy."""
        if path == WORK_PATH or os.path.lexists(path):
            raise TaskFailure(
                f"this worker can't show member 0's folder at {path}: use `group` or `labels` to"
                " choose workers with the same containment"
            )
        copy = f"{self._member.place.scratch}/folder"
        shutil.copytree(self._own, copy, symlinks=True, copy_function=self._copy_file)
        for folder, _, _ in os.walk(copy):
            os.chmod(folder, 0o500)
            cleanup.callback(os.chmod, folder, 0o700)
        if not os.geteuid():
            syscalls.make_root_obey_modes()
        with suppress(PermissionError):  # Then executors can't create it either.
            for parent in reversed(Path(path).parents):
                if not parent.exists():
                    parent.mkdir(exist_ok=True)
                    cleanup.callback(_remove_if_empty, parent)
            os.symlink(copy, path)
            cleanup.callback(os.unlink, path)
        return copy

    def _copy_file(self, source: str, target: str) -> None:
        if any(map(Path(source).is_relative_to, self._member.reads)):
            os.symlink(source, target)
        else:
            shutil.copy2(source, target)
            os.chmod(target, os.stat(target).st_mode & 0o555)


def _require_python(wanted: str) -> None:
    if (own := sysconfig.get_config_var("SOABI")) != wanted:
        raise TaskFailure(
            f"Python is {own}, but the notebook's packages are for {wanted}: choose a group whose"
            " workers all have that Python"
        )


def _start_relay(connect: Callable[[], ssl.SSLSocket]) -> socket.socket:
    """Returns a plain stream to member 0's sftp-server. Another process carries it, because this
    one waits for the mount at times."""
    ours, theirs = stream_pair()
    with connect() as remote, theirs:
        remote.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(3000 * SILENCE_S))
        if os.fork() == 0:
            try:
                ours.close()
                _outlast_executors()
                relay(remote, theirs)
            finally:
                os._exit(0)
    return ours


def _outlast_executors() -> None:
    """An engine repeats the work of an executor that dies, but not of one that reports an error."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)


def _remove_if_empty(folder: Path) -> None:
    with suppress(OSError):
        folder.rmdir()
