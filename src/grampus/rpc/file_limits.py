"""Limits how many file descriptors connections may use, and raises the limit of the process.

Every connection uses a file descriptor. Clients that merely connect must not use up those that the
log and the ledger need. Therefore a listener may use only a part of them, and a server raises its
own limit as far as possible.
"""

from __future__ import annotations

import os
import resource
from collections.abc import Collection

#: The allowed descriptors are divided by this number; one listener may use the result.
_PART = 4
#: Highest limit of open files that is requested; a server never needs more.
ENOUGH_FILES = 65_536
#: From this limit on, the API may use half of the descriptors, which its watches need.
MANY_FILES = 16_384


def file_limit() -> int:
    """Returns how many files this process may open."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def limit_connections(most: int) -> int:
    """Returns the number of connections for one listener: `most`, or fewer if this process may open
    few files.
    """
    return min(most, file_limit() // _PART)


def close_files_except(kept: Collection[int | None]) -> None:
    """Closes all file descriptors above stderr except those in `kept`.

    It reads the list of open ones, because a Python that was built without `close_range` would try
    each number up to the limit, which may be a billion.
    """
    for fd in map(int, os.listdir("/proc/self/fd")):
        if fd > 2 and fd not in kept:
            # The descriptor by which the folder was read is closed already, which is not an error.
            os.closerange(fd, fd + 1)


def raise_file_limit() -> None:
    """Raises the soft limit of open files up to the hard limit.

    Not to be called in processes that start tasks: tasks would inherit the limit, and some programs
    iterate over every number up to it.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = ENOUGH_FILES if hard == resource.RLIM_INFINITY else min(hard, ENOUGH_FILES)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
