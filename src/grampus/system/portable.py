"""What the client needs from the operating system, on Linux, macOS and Windows.

Nodes run only on Linux, and call it directly.
"""

from __future__ import annotations

import os
import sys

if sys.platform != "win32":
    import fcntl
    import pwd
    import termios

IS_LINUX, IS_WINDOWS = sys.platform == "linux", sys.platform == "win32"
#: Flags for `os.open`. Without `BINARY`, Windows changes the line ends of what is written.
BINARY: int = getattr(os, "O_BINARY", 0)
NO_FOLLOW: int = getattr(os, "O_NOFOLLOW", 0)
NO_BLOCK: int = getattr(os, "O_NONBLOCK", 0)


def relative_name(path: str | os.PathLike[str], start: str | os.PathLike[str]) -> str:
    """Like `os.path.relpath`, with the slashes that workers use."""
    try:
        return os.path.relpath(path, start).replace(os.sep, "/")
    except ValueError:
        if not IS_WINDOWS:
            raise
        return f"../{normal_name(path)}"  # It is on another drive.


def normal_name(path: str | os.PathLike[str]) -> str:
    """Like `os.path.normpath`, with the slashes that workers use."""
    return os.path.normpath(path).replace(os.sep, "/")


def host_name() -> str:
    return os.environ.get("COMPUTERNAME", "") if IS_WINDOWS else os.uname().nodename


def cpu_count() -> int:
    return len(os.sched_getaffinity(0)) if IS_LINUX else os.cpu_count() or 1


def account_home() -> str | None:
    """Returns the home folder that the system has recorded for this user."""
    if IS_WINDOWS:
        return os.environ.get("USERPROFILE")
    try:
        return pwd.getpwuid(os.getuid()).pw_dir
    except KeyError:
        return None


def is_own_file(fd: int, forbidden_mode: int) -> bool:
    """Returns True if this user owns the file, and its mode has none of these bits. Windows has no
    such modes: there, the user's profile folder protects the file."""
    status = os.fstat(fd)
    return IS_WINDOWS or (status.st_uid == os.geteuid() and not status.st_mode & forbidden_mode)


def is_readable(socket: int) -> bool:
    """Returns True if reading from the socket wouldn't wait."""
    import select

    if not hasattr(select, "poll"):
        return bool(select.select([socket], [], [], 0)[0])
    poll = select.poll()
    poll.register(socket, select.POLLIN)
    return bool(poll.poll(0))


def disk_bytes(path: str | os.PathLike[str]) -> tuple[int, int]:
    """Returns the size of the disk that holds `path`, and how much of it is free."""
    if IS_WINDOWS:
        import shutil

        total, _, free = shutil.disk_usage(path)
        return total, free
    disk = os.statvfs(path)
    return disk.f_blocks * disk.f_frsize, disk.f_bavail * disk.f_frsize


def lock_file(fd: int, *, is_shared: bool) -> None:
    """Raises BlockingIOError if another process holds the lock. Not for Windows."""
    fcntl.flock(fd, (fcntl.LOCK_SH if is_shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)


def copy_descriptor(fd: int, lowest: int) -> int:
    """Returns a copy whose number is at least `lowest`. Not for Windows."""
    return fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, lowest)


def unread_bytes(pipe: int) -> int:
    """Returns how many bytes a pipe holds. `pipe` is either of its ends. Not for Windows."""
    count = bytearray(4)
    fcntl.ioctl(pipe, termios.FIONREAD, count)
    return int.from_bytes(count, sys.byteorder)
