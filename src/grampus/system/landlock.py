"""The system calls of Landlock, with which a process gives up rights to files."""

from __future__ import annotations

import ctypes
import os
import stat
import struct
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress

from grampus.system.syscalls import forbid_new_privileges, system_call

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_ASK_VERSION, _PATH_BENEATH = 1, 1
EXECUTE, WRITE_FILE, READ_FILE, READ_DIR = 1, 2, 4, 8
MAKE_DIR, MAKE_FILE, MOVE, TRUNCATE, CONNECT = 1 << 7, 1 << 8, 1 << 13, 1 << 14, 1 << 16
_FOR_FILES = EXECUTE | WRITE_FILE | READ_FILE | TRUNCATE | CONNECT


def abi_version() -> int:
    """Returns 0 if the kernel has no Landlock."""
    with suppress(OSError):
        return system_call(_CREATE_RULESET, None, ctypes.c_size_t(0), _ASK_VERSION)
    return 0


def enforce(rules: Iterable[tuple[str, int]], handled: int, scopes: int = 0) -> None:
    """Of the `handled` rights, this thread keeps only those that a rule grants below its path.
    Raises OSError."""
    options = struct.pack("3Q", handled, 0, scopes)
    ruleset = system_call(_CREATE_RULESET, options, ctypes.c_size_t(len(options)), 0)
    try:
        for path, rights in rules:
            with suppress(OSError):  # It is gone or out of reach, and stays closed.
                _add_rule(ruleset, path, rights)
        forbid_new_privileges()
        system_call(_RESTRICT_SELF, ruleset, 0)
    finally:
        os.close(ruleset)


def find_rules(path: str, inherited: int, wanted: Mapping[str, int]) -> Iterator[tuple[str, int]]:
    """Yields rules that give each path in `wanted` those rights, as far as Landlock can."""
    prefix = os.path.join(path, "")
    rights = granted = wanted.get(path, inherited)
    below = {each: its for each, its in wanted.items() if each != path and each.startswith(prefix)}
    for its in below.values():
        granted &= its
    if granted:
        yield path, granted
    names = {each[len(path) :].lstrip("/").partition("/")[0] for each in below}
    if granted != rights:
        with suppress(OSError):
            names.update(os.listdir(path))
    for name in names:
        yield from find_rules(os.path.join(path, name), rights, below)


def _add_rule(ruleset: int, path: str, rights: int) -> None:
    fd = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        if not stat.S_ISDIR(os.fstat(fd).st_mode):
            rights &= _FOR_FILES
        system_call(_ADD_RULE, ruleset, _PATH_BENEATH, struct.pack("=Qi", rights, fd), 0)
    finally:
        os.close(fd)
