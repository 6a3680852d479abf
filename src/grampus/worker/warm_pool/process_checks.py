"""Finds the state of a process that its forks would lose, or would share by mistake."""

from __future__ import annotations

import os
import stat
import sys
import time
import warnings
from contextlib import suppress

#: The module is declined if the process needs more memory than this after the import, in bytes.
MEMORY_LIMIT = 512 << 20
#: Devices without state: null, full, random and urandom. Others, such as a GPU, are bound to the
#: process that opened them and do not work in a fork.
_STATELESS_DEVICES = {os.makedev(1, minor) for minor in (3, 7, 8, 9)}


def why_not_forkable(before: set[int]) -> str:
    """Returns why this process cannot be forked, or "". `before` has its first descriptors."""
    threading = sys.modules.get("threading")
    if threading is not None and threading.active_count() > 1:
        return "its import starts threads"
    opened = [fd for fd in descriptors() - before if os.fstat(fd).st_rdev not in _STATELESS_DEVICES]
    if any(stat.S_ISCHR(os.fstat(fd).st_mode) for fd in opened):
        return "its import leaves a device open, such as a GPU"
    if opened:
        return "its import leaves files or sockets open"
    if _shares_memory():
        return "its import shares memory or locks with its forks"
    if (size := own_memory()) > MEMORY_LIMIT:
        return f"its process needs {size >> 20} MiB of memory"
    return ""


def own_memory() -> int:
    """Returns the bytes that this process uses, without mapped files such as shared libraries."""
    with open("/proc/self/statm", "rb") as file:
        resident, mapped = map(int, file.read().split()[1:3])
    return (resident - mapped) * os.sysconf("SC_PAGE_SIZE")


def has_native_threads() -> bool:
    """Returns True if a library has threads that it doesn't stop before a fork. OpenBLAS does."""
    if _count_threads() <= 1:
        return False
    if (pid := fork()) == 0:
        remove_openmp_mark()
        os._exit(0)
    os.waitpid(pid, 0)
    for _ in range(50):  # The kernel still lists a joined thread for a moment.
        if _count_threads() <= 1:
            return False
        time.sleep(0.01)
    return True


def _count_threads() -> int:
    """Leaves out the threads of jemalloc, which works without them."""
    count = 0
    for thread in os.listdir("/proc/self/task"):
        with suppress(OSError), open(f"/proc/self/task/{thread}/comm", "rb") as file:
            count += not file.read().startswith(b"jemalloc")
    return count


def descriptors() -> set[int]:
    """Returns the open descriptors above stderr."""
    with os.scandir("/proc/self/fd") as entries:
        found = {int(entry.name) for entry in entries}
    return {fd for fd in found if fd > 2 and _is_open(fd)}


def _is_open(fd: int) -> bool:
    try:
        os.fstat(fd)
    except OSError:
        return False  # The descriptor through which the folder was read.
    return True


def _shares_memory() -> bool:
    """Returns True if the process has writable memory that is shared with its forks: from `mmap`,
    `multiprocessing` or a driver."""
    with open("/proc/self/maps") as file:
        return any(line.split(" ", 2)[1] == "rw-s" for line in file)


def remove_openmp_mark() -> bool:
    """Deletes the file that LLVM's OpenMP makes for each fork, and leaves if that is killed."""
    try:
        os.unlink(f"/dev/shm/__KMP_REGISTERED_LIB_{os.getpid()}_{os.getuid()}")
    except OSError:
        return False
    return True


def fork() -> int:
    """Forks without the warning that Python 3.12 and later give for a process with threads: BLAS
    libraries handle forks themselves."""
    if sys.hexversion < 0x030C0000:
        return os.fork()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        return os.fork()
