"""Runs an installer within its team's walls, because building a package runs its code."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Mapping, Sequence

import msgspec

from grampus.system import kept_release
from grampus.system.landlock import abi_version
from grampus.worker.process.containment import PidNamespace
from grampus.worker.process.isolation import landlock
from grampus.worker.process.isolation.walls import MOUNTS, Walls

#: Names a file with the method and the walls.
WALLS_VARIABLE = "_GRAMPUS_WALLS"


def confined(argv: Sequence[str], env: Mapping[str, str]) -> list[str]:
    """Returns the command within the walls that `env` names, if it names any."""
    if WALLS_VARIABLE not in env:
        return list(argv)
    # Until then, Python must import nothing from the team's home or working directory.
    path = [kept_release.import_root(), *filter(os.path.isabs, sys.path)]
    program = f"import sys; sys.path[:] = {path!r}; from {__name__} import main; main()"
    return [sys.executable, "-I", "-S", "-c", program, *argv]


def main() -> None:
    with open(os.environ.pop(WALLS_VARIABLE), "rb") as file:
        method, walls = msgspec.json.decode(file.read(), type=tuple[str, Walls])
    folder = os.getcwd()
    if method == MOUNTS:
        namespace = PidNamespace()
        if pid := namespace.fork(0):
            code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
            sys.exit(code if code >= 0 else 128 - code)
        namespace.enter(walls, locks=False)
    else:
        landlock.restrict(walls, abi_version())
    os.chdir(folder)  # The old working directory is outside the mounts.
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    os.execv(sys.argv[1], sys.argv[1:])
