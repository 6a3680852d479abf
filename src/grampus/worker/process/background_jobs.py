"""Finds what is cut short when the processes that outlive a successful task are killed."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import suppress

from grampus.worker.process.process_tree import children, descendants

#: The flags of a listener in /proc/PID/net/unix.
_LISTENING = b"00010000"


def files_being_written(pid: int, folder: str) -> list[bytes]:
    """Returns the files below `folder` that descendants of `pid` have open for writing."""
    prefix = os.fsencode(os.path.normpath(folder)) + b"/"
    found = {target for each in descendants(pid) for target in _outputs(each)}
    return sorted(x for x in found if x.startswith(prefix) and not x.endswith(b" (deleted)"))


def find_job(pid: int) -> str:
    """Returns the name of a child of `pid` that still has work of its own to do, or "".

    Correct code leaves processes behind too, but those only wait to serve it: an agent such as
    ssh's listens on a Unix socket, and a library's helper reads from a pipe. A TCP port proves
    nothing, because Spark's jobs have one, and so do servers with unsaved data."""
    for child in children(pid):
        with suppress(OSError):  # It has ended.
            name = _read(child, "comm").strip().decode(errors="replace")
            is_helper = os.readlink(f"/proc/{child}/fd/0").startswith(("pipe:", "socket:"))
            is_helper |= b".resource_tracker " in _read(child, "cmdline")
            # `sleep` is what remains when a script kills its background loop.
            if not (name == "sleep" or is_helper or _listens(child)):
                return name
    return ""


def _listens(pid: int) -> bool:
    """Includes its descendants, because many agents are started by a script."""
    held = {target for each in (pid, *descendants(pid)) for target in _outputs(each)}
    for row in map(bytes.split, _read(pid, "net/unix").splitlines()):
        if len(row) > 6 and row[3] == _LISTENING and b"socket:[%b]" % row[6] in held:
            return True
    return False


def _outputs(pid: int) -> Iterator[bytes]:
    """Yields the files and sockets that a process has open for writing."""
    with suppress(OSError), os.scandir(b"/proc/%d/fd" % pid) as links:
        for link in links:
            with suppress(OSError):
                if os.lstat(link).st_mode & stat.S_IWUSR:
                    yield os.readlink(link)


def _read(pid: int, name: str) -> bytes:
    with open(f"/proc/{pid}/{name}", "rb") as file:
        return file.read()
