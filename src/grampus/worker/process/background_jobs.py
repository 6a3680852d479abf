"""Finds what is cut short when the processes that outlive a successful task are killed."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import suppress

from grampus.worker.process.process_tree import descendants

#: Correct code leaves these behind: the agents that gpg, ssh and git start, and the `sleep` of a
#: loop that a script has killed. Linux cuts names to 15 characters.
_WITHOUT_DATA = {
    *("sleep", "ssh", "ssh-agent", "git-credential-"),
    *("gpg-agent", "dirmngr", "keyboxd", "scdaemon", "dbus-daemon"),
}


def files_being_written(pid: int, folder: str) -> list[bytes]:
    """Returns the files below `folder` that descendants of `pid` have open for writing."""
    prefix = os.fsencode(os.path.normpath(folder)) + b"/"
    found = {target for each in descendants(pid) for target in _outputs(each)}
    return sorted(x for x in found if x.startswith(prefix) and not x.endswith(b" (deleted)"))


def find_job(pid: int) -> str:
    """Returns the name of a descendant of `pid` that may have data left to write, or ""."""
    for each in descendants(pid):
        with suppress(OSError), open(f"/proc/{each}/comm", errors="replace") as file:
            name = file.read().removesuffix("\n")
            if name not in _WITHOUT_DATA:
                return name or "unnamed"
    return ""


def _outputs(pid: int) -> Iterator[bytes]:
    """Yields the files that a process has open for writing."""
    with suppress(OSError), os.scandir(b"/proc/%d/fd" % pid) as links:
        for link in links:
            with suppress(OSError):
                if os.lstat(link).st_mode & stat.S_IWUSR:
                    yield os.readlink(link)
