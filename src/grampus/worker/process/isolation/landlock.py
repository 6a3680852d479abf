"""Builds a team's walls with Landlock, where namespaces are forbidden.

Landlock only grants rights, and a folder passes them down. So a folder above a closed one gets
none, and each of its other entries gets a rule.
"""

from __future__ import annotations

import ctypes
import errno
import os
import stat
import struct
from collections.abc import Iterator, Mapping
from contextlib import suppress

from grampus.system.syscalls import drop_capabilities, forbid_new_privileges, system_call
from grampus.worker.process.isolation.walls import Walls, is_within

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_ASK_VERSION, _PATH_BENEATH = 1, 1
_EXECUTE, _WRITE_FILE, _READ_FILE, _READ_DIR = 1, 2, 4, 8
_TRUNCATE, _CONNECT = 1 << 14, 1 << 16
_READING = _EXECUTE | _READ_FILE | _READ_DIR
_FOR_FILES = _EXECUTE | _WRITE_FILE | _READ_FILE | _TRUNCATE | _CONNECT
#: The rights that each version of the ABI has added. Version 1 breaks renames between folders.
_RIGHTS = {2: (1 << 14) - 1, 3: _TRUNCATE, 9: _CONNECT}
_SIGNAL_VERSION, _SIGNAL_SCOPE = 6, 2


def abi_version() -> int:
    """Returns 0 if the kernel has no Landlock."""
    with suppress(OSError):
        return system_call(_CREATE_RULESET, None, ctypes.c_size_t(0), _ASK_VERSION)
    return 0


def restrict(walls: Walls, abi: int) -> None:
    """Confines this process, which must have one thread. Raises OSError."""
    handled = sum(rights for version, rights in _RIGHTS.items() if version <= abi)
    if not handled:
        raise OSError(errno.ENOSYS, "Landlock is turned off, or older than Linux 5.19")
    wanted = _wanted_rights(walls, handled)
    # Abstract sockets stay shared, as the network does: ranks of one job connect through them.
    options = struct.pack("3Q", handled, 0, _SIGNAL_SCOPE if abi >= _SIGNAL_VERSION else 0)
    ruleset = system_call(_CREATE_RULESET, options, ctypes.c_size_t(len(options)), 0)
    try:
        for path, rights in _find_rules("/", handled, wanted):
            with suppress(OSError):  # It is gone or out of reach, and stays closed.
                _add_rule(ruleset, path, rights)
        forbid_new_privileges()
        drop_capabilities()
        system_call(_RESTRICT_SELF, ruleset, 0)
    finally:
        os.close(ruleset)


def list_split_folders(walls: Walls) -> list[str]:
    """Returns the open folders above a restricted path. Only their present entries get a rule."""
    everything = sum(_RIGHTS.values())
    wanted = _wanted_rights(walls, everything)
    found = set()
    for path, rights in wanted.items():
        inherited, names = everything, path.split("/")
        for depth in range(1, len(names)):
            folder = "/".join(names[:depth]) or "/"
            inherited = wanted.get(folder, inherited)
            if inherited & ~rights:
                found.add(folder)
    return sorted(found)


def _wanted_rights(walls: Walls, handled: int) -> dict[str, int]:
    groups = ((walls.read_only, _READING), (walls.writable, handled), (walls.closed, 0))
    return {os.path.realpath(path): rights for paths, rights in groups for path in paths}


def _find_rules(path: str, inherited: int, wanted: Mapping[str, int]) -> Iterator[tuple[str, int]]:
    rights = granted = wanted.get(path, inherited)
    below = {each: its for each, its in wanted.items() if each != path and is_within(each, path)}
    for its in below.values():
        granted &= its
    if granted:
        yield path, granted
    names = {each[len(path) :].lstrip("/").partition("/")[0] for each in below}
    if granted != rights:
        with suppress(OSError):
            names.update(os.listdir(path))
    for name in names:
        yield from _find_rules(os.path.join(path, name), rights, below)


def _add_rule(ruleset: int, path: str, rights: int) -> None:
    fd = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        if not stat.S_ISDIR(os.fstat(fd).st_mode):
            rights &= _FOR_FILES
        system_call(_ADD_RULE, ruleset, _PATH_BENEATH, struct.pack("=Qi", rights, fd), 0)
    finally:
        os.close(fd)
