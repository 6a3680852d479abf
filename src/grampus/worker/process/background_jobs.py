"""Finds what is cut short when the processes that outlive a successful task are killed."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import suppress

from grampus.worker.process.process_tree import children, descendants

#: Correct code leaves these behind: the agents that gpg, ssh and git start, and the `sleep` of a
#: loop that a script has killed. Linux cuts names to 15 characters.
_WITHOUT_DATA = {
    *("sleep", "ssh", "ssh-agent", "git-credential-"),
    *("gpg-agent", "dirmngr", "keyboxd", "scdaemon", "dbus-daemon"),
}
#: These open their output when they start, so their open files say all.
_WATCHERS = {"tail", "tee", "cat", "nvidia-smi", "vmstat", "iostat"}
#: By table of sockets: the column of the state, its value for a listener, and the inode's column.
_LISTENING = {"tcp": (3, "0A", 9), "tcp6": (3, "0A", 9), "unix": (3, "00010000", 6)}


def files_being_written(pid: int, folder: str) -> list[bytes]:
    """Returns the files below `folder` that descendants of `pid` have open for writing. A server
    such as Redis only opens its file to save it, so the folder that it works in counts too."""
    prefix = os.fsencode(os.path.normpath(folder)) + b"/"
    found = {target for each in descendants(pid) for target in _outputs(each)}
    for each in descendants(pid):
        with suppress(OSError):
            if _name(each) not in _WITHOUT_DATA | _WATCHERS:
                found.add(os.readlink(b"/proc/%d/cwd" % each) + b"/")
    found.discard(prefix)
    return sorted(x for x in found if x.startswith(prefix) and not x.endswith(b" (deleted)"))


def find_job(pid: int) -> str:
    """Returns the name of a descendant of `pid` that may have data left to write, or ""."""
    return next((name for name in map(_name, descendants(pid)) if name not in _WITHOUT_DATA), "")


def find_unfinished_job(pid: int) -> str:
    """Like `find_job`, but skips what never finishes by itself: servers, such as a proxy or a
    build daemon, with the processes above and below them, and programs that only watch."""
    listening = _listening_sockets()
    for top in children(pid):
        family = (top, *descendants(top))
        if all(listening.isdisjoint(_outputs(each)) for each in family):
            for name in map(_name, family):
                if name not in _WITHOUT_DATA | _WATCHERS:
                    return name
    return ""


def _name(pid: int) -> str:
    """A process that has just ended counts as one without data."""
    with suppress(OSError), open(f"/proc/{pid}/comm", errors="replace") as file:
        return file.read().removesuffix("\n") or "unnamed"
    return "sleep"


def _listening_sockets() -> set[bytes]:
    found = set()
    for table, (column, value, inode) in _LISTENING.items():
        with suppress(OSError), open(f"/proc/net/{table}", errors="replace") as file:
            rows = (row for row in map(str.split, file) if len(row) > inode)
            found |= {f"socket:[{row[inode]}]".encode() for row in rows if row[column] == value}
    return found


def _outputs(pid: int) -> Iterator[bytes]:
    """Yields the files and sockets that a process has open for writing."""
    with suppress(OSError), os.scandir(b"/proc/%d/fd" % pid) as links:
        for link in links:
            with suppress(OSError):
                if os.lstat(link).st_mode & stat.S_IWUSR:
                    yield os.readlink(link)
