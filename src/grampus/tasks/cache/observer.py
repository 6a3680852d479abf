"""Turns the system calls of a watched task into the paths that it depends on."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from grampus.tasks.cache.hints import HINT, INSTALLED_PROJECT
from grampus.tasks.cache.library_notes import note_if_library
from grampus.tasks.cache.stamps import (
    ABSENT,
    SPECIAL,
    is_within,
    listing,
    stamp,
    time_to_settle,
    version,
)
from grampus.tasks.cache.system_calls import CALLS

MAX_PATHS = 100_000
_AT_FDCWD, _INT = -100 & 0xFFFFFFFF, 0xFFFFFFFF
_AF_UNIX, _AF_NETLINK, _SOCK_STREAM = 1, 16, 1
_PATH_MAX = 4096
#: The C library looks up users at these sockets.
_NAME_SERVICES = ("/var/run/nscd/", "/run/nscd/", "/run/systemd/userdb/", "/var/lib/sss/pipes/nss")
_PROCESS_LINK = re.compile(
    r"/(?:proc/(self|thread-self|\d+)|dev)/(cwd|root|fd/\d+)(/.*)", re.DOTALL
)
_EMPTY_STEPS = re.compile(r"/\.?(?=/|\Z)")
_COMPILED = re.compile(r"(.*)/__pycache__/([^/.]+)\.[^/]*\.pyc")
#: These calls give access to a file's content.
_READS = ("open", "exec", "link", "rename")


class Observer:
    """Collects what one attempt looks at, each path as it was at first sight."""

    def __init__(
        self, own: str, ignored: Sequence[str], read_memory: Callable[[int, int, int], bytes]
    ) -> None:
        """`own` is the attempt's folder. The cache key covers the `ignored` paths.
        `read_memory` takes a thread, an address and a size."""
        self._alias, own = own, os.path.realpath(own)
        self._own, self._read_memory = own, read_memory
        self._private = tuple(f"{path}/" for path in (own, *ignored))
        #: Outside its own folder: the stamp and version of each path, and the names in each folder.
        self._paths: dict[str, tuple[str, str]] = {}
        self._listings: dict[str, list[str]] = {}
        #: Inside it: whether the whole file or listing counts, or only what an import needs.
        self._own_paths: dict[str, bool] = {}
        self._own_listings: dict[str, bool] = {}
        self.hints: dict[str, set[str]] = {}
        #: The threads whose next call belongs to an import, and the folder that each has opened so.
        self._importing: set[int] = set()
        self._import_folders: dict[int, str] = {}
        #: The Unix sockets that the task has created, by address and by their link in /proc.
        self._sockets: set[str] = set()
        self._uses_network = False
        #: Why the observations are incomplete.
        self.doubt = ""

    def result(self) -> dict[str, object]:
        """Returns the fields of `worker.cache.records.Observed`."""
        if self.doubt:
            return {"doubt": self.doubt}
        return {
            "paths": self._paths,
            "listings": self._listings,
            "own_paths": self._own_paths,
            "own_listings": self._own_listings,
            "hints": {kind: sorted(texts) for kind, texts in self.hints.items()},
            "uses_network": self._uses_network,
        }

    def continue_from(self, result: dict[str, Any]) -> None:
        """Takes over the `result` of the observer that watched the attempt's fork server."""
        self._paths, self._listings = result["paths"], result["listings"]
        self._own_paths, self._own_listings = result["own_paths"], result["own_listings"]
        self.hints = {kind: set(texts) for kind, texts in result["hints"].items()}
        self._uses_network = result["uses_network"]

    def on_call(self, thread: int, name: str, arguments: Sequence[int]) -> None:
        """Handles a call before the kernel executes it. Raises OSError."""
        if layout := CALLS[name][1]:
            folder = _AT_FDCWD
            for role, argument in zip(layout, arguments, strict=False):
                if role == "d":
                    folder = argument & _INT
                elif role == "p" and argument:
                    text = self._read_memory(thread, argument, _PATH_MAX).partition(b"\0")[0]
                    if text:
                        self._on_path(thread, name, _absolute(thread, folder, os.fsdecode(text)))
        elif name.startswith("getdents"):
            path = _opened(thread, arguments[0])
            self._add_listing(path, self._import_folders.get(thread) != path)
        elif name in ("socket", "connect", "bind", "listen"):
            self._on_socket(thread, name, arguments)
        else:
            self.doubt = f"it called {name}, which hides what it reads"
        if len(self._paths) + len(self._own_paths) > MAX_PATHS:
            self.doubt = f"it looked at more than {MAX_PATHS:,} paths"

    def on_exec(self, thread: int) -> None:
        """Adds the program and its loader, which the kernel opens itself."""
        if "import" in self.hints:  # The runner has begun, and this program won't send hints.
            self.hints["child"] = set()
        with open(f"/proc/{thread}/maps", "rb") as maps:
            for line in maps:
                if b" /" in line:
                    self.add(os.fsdecode(line[line.index(b" /") + 1 : -1]), True)

    def _on_path(self, thread: int, call: str, path: str) -> None:
        if path.startswith(HINT):
            kind, _, text = path.removeprefix(HINT).partition("/")
            if kind == "importing":
                self._importing.add(thread)
            else:
                self.hints.setdefault(kind, set()).add(text)
            return
        is_import = thread in self._importing
        self._importing.discard(thread)
        if is_import:
            self._import_folders[thread] = os.path.realpath(path)
        else:
            self._import_folders.pop(thread, None)
        if call.startswith("rename") and "/__pycache__/" in path:
            return  # Python stores a compiled module.
        self.add(path, call.startswith(_READS) and not is_import)
        if call.startswith("symlink") and not os.path.realpath(path).startswith(self._private):
            # If the task removes it again, nothing shows what was read through it.
            self.doubt = f"it made the link {path} outside its folder"
        elif call.startswith("rename"):
            # What is in a folder will be read under another name.
            for folder, _, names in os.walk(os.path.realpath(path)):
                self._add_listing(folder, True)
                for name in (".", *names):
                    self.add(f"{folder}/{name}", True)
                if len(self._paths) > MAX_PATHS:
                    break
        elif call.startswith("exec") and os.path.isfile(path):
            with suppress(PermissionError), open(path, "rb") as program:
                if found := re.match(rb"#![ \t]*([^\s\0]+)", program.read(256)):
                    self.add(_absolute(thread, _AT_FDCWD, os.fsdecode(found[1])), True)

    def add(self, path: str, is_read: bool) -> None:
        """Adds an absolute path. `is_read`: its content is used, and not just by an import."""
        if is_within(path, self._alias):
            path = self._own + path.removeprefix(self._alias)
        if "/__pycache__" in path:
            if (compiled := _COMPILED.fullmatch(path)) and is_within(path, self._own):
                self.add(f"{compiled[1]}/{compiled[2]}.py", is_read)
        elif f"{path}/".startswith(self._private):
            self._add_private(path, is_read)
        elif (is_read or path not in self._paths) and not is_machine_state(path):
            path = _EMPTY_STEPS.sub("", path) or "/"
            if not (path in self._paths or self._is_above_private(path) or self._was_absent(path)):
                kind, status = stamp(path)
                if status is not None and (wait := time_to_settle(status)):
                    time.sleep(wait)
                self._paths[path] = kind, version(status)
                if status is not None:
                    note_if_library(path)
            if is_read and path.endswith(".py") and INSTALLED_PROJECT in path:
                self.hints.setdefault("read", set()).add(path)
            if is_read and self._paths.get(path, ("",))[0].endswith(SPECIAL):
                if not is_machine_state(os.path.realpath(path)):
                    self.doubt = f"it opened {path}, which is a pipe or a device"

    def _add_private(self, path: str, is_read: bool, links: int = 0) -> None:
        """Follows a path step by step, because links in these folders vanish with the attempt."""
        reached = next(each for each in self._private if f"{path}/".startswith(each))[:-1]
        steps = [step for step in path[len(reached) :].split("/") if step not in ("", ".")]
        while steps:
            reached = os.path.normpath(f"{reached}/{steps.pop(0)}")
            if not f"{reached}/".startswith(self._private):
                target = reached
            elif os.path.islink(reached):
                self._add_own(reached, False)
                target = os.path.join(os.path.dirname(reached), os.readlink(reached))
            else:
                continue
            path = "/".join([target, *steps])
            if not f"{path}/".startswith(self._private):
                self.add(path, is_read)
            elif links < 40:  # The kernel gives up there, too.
                self._add_private(path, is_read, links + 1)
            return
        self._add_own(reached, is_read)

    def _add_own(self, path: str, is_read: bool) -> None:
        if path.startswith(self._own + "/"):
            name = path.removeprefix(self._own)
            self._own_paths[name] = is_read or self._own_paths.get(name, False)

    def _was_absent(self, path: str) -> bool:
        """Returns True within a folder that was missing, such as the task's temporary one. It must
        be missing at the end too, so nothing in it can matter."""
        while path and not path.endswith("/.."):
            if self._paths.get(path) == (ABSENT, ""):
                return True
            path = path.rpartition("/")[0]
        return False

    def _is_above_private(self, path: str) -> bool:
        prefix = path.rstrip("/") + "/"
        return any(each.startswith(prefix) for each in self._private)

    def _add_listing(self, path: str, is_whole: bool) -> None:
        if "/__pycache__" in path or is_machine_state(path):
            return
        # Before the first hint, Python is still starting, and only imports list folders.
        if is_whole and "import" in self.hints and INSTALLED_PROJECT in path:
            self.hints.setdefault("listed", set()).add(path)
        if is_within(path, self._own):
            name = path.removeprefix(self._own)
            self._own_listings[name] = is_whole or self._own_listings.get(name, False)
        elif path not in self._listings and not f"{path}/".startswith(self._private):
            if not self._was_absent(path):
                self._listings[path] = listing(path)

    def _on_socket(self, thread: int, call: str, arguments: Sequence[int]) -> None:
        if call == "socket":
            # Datagrams need no connection, and stopping at each `send` would be slow.
            is_stream = arguments[1] & 0xF == _SOCK_STREAM
            self._uses_network |= not is_stream and arguments[0] != _AF_NETLINK
            return
        if call == "listen":
            self._uses_network |= _opened(thread, arguments[0]) not in self._sockets
            return
        address = self._read_memory(thread, arguments[1], min(arguments[2] & _INT, 128))
        is_unix = int.from_bytes(address[:2], "little") == _AF_UNIX
        name = os.fsdecode(address[2:]) if is_unix else ""
        if call == "bind" and is_unix:
            self._sockets |= {name, _opened(thread, arguments[0])}
            if not name.startswith("\0"):
                self.add(_absolute(thread, _AT_FDCWD, name.partition("\0")[0]), False)
        elif call == "connect":
            is_local = is_unix and (name in self._sockets or name.startswith(_NAME_SERVICES))
            self._uses_network |= not is_local


def _opened(thread: int, descriptor: int) -> str:
    return os.readlink(f"/proc/{thread}/fd/{descriptor & _INT}")


def _absolute(thread: int, folder: int, path: str) -> str:
    if not path.startswith("/"):
        start = (
            os.readlink(f"/proc/{thread}/cwd") if folder == _AT_FDCWD else _opened(thread, folder)
        )
        path = os.path.join(start, path)
    if found := _PROCESS_LINK.fullmatch(path):
        process = found[1] if (found[1] or "").isdigit() else thread
        return os.readlink(f"/proc/{process}/{found[2]}").rstrip("/") + found[3]
    return path


def is_machine_state(path: str) -> bool:
    """Returns True for the kernel's own files, which differ all the time."""
    path = os.path.normpath(path) + "/"
    if path.startswith("/dev/shm/__KMP_REGISTERED_LIB_"):  # OpenMP marks each process like this.
        return True
    return path.startswith(("/proc/", "/sys/", "/dev/")) and not path.startswith("/dev/shm/")
