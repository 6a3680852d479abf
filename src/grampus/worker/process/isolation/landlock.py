"""Builds a team's walls with Landlock, where namespaces are forbidden.

Landlock only grants rights, and a folder passes them down. So a folder above a closed one gets
none, and each of its other entries gets a rule.
"""

from __future__ import annotations

import errno
import os

from grampus.system.landlock import (
    CONNECT,
    EXECUTE,
    READ_DIR,
    READ_FILE,
    TRUNCATE,
    enforce,
    find_rules,
)
from grampus.system.syscalls import drop_capabilities
from grampus.worker.process.isolation.walls import Walls

_READING = EXECUTE | READ_FILE | READ_DIR
#: The rights that each version of the ABI has added. Version 1 breaks renames between folders.
_RIGHTS = {2: (1 << 14) - 1, 3: TRUNCATE, 9: CONNECT}
_SIGNAL_VERSION, _SIGNAL_SCOPE = 6, 2


def restrict(walls: Walls, abi: int) -> None:
    """Confines this process, which must have one thread. Raises OSError."""
    handled = sum(rights for version, rights in _RIGHTS.items() if version <= abi)
    if not handled:
        raise OSError(errno.ENOSYS, "Landlock is turned off, or older than Linux 5.19")
    wanted = _wanted_rights(walls, handled)
    # Abstract sockets stay shared, as the network does: ranks of one job connect through them.
    scopes = _SIGNAL_SCOPE if abi >= _SIGNAL_VERSION else 0
    enforce(find_rules("/", handled, wanted), handled, scopes)
    drop_capabilities()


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
