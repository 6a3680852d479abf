"""The process that copies bytes between two sockets, inside the kernel.

    python -m grampus.system.splice FD FD

It ends when either socket does, or when its parent stops writing to its stdin.
"""

from __future__ import annotations

import fcntl
import os
import select
import sys
import threading
from contextlib import suppress

#: The most seconds between two signs of life from the parent.
PATIENCE_S = 10.0
_PIPE_BYTES = 1 << 20


def _copy(source: int, target: int) -> None:
    with suppress(OSError):
        reader, writer = os.pipe()
        with suppress(OSError):
            fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, _PIPE_BYTES)
        while count := os.splice(source, writer, _PIPE_BYTES):
            while count:
                count -= os.splice(reader, target, count)
    os._exit(0)


def main(first: int, second: int) -> None:
    os.set_blocking(first, True)
    os.set_blocking(second, True)
    for ends in (first, second), (second, first):
        threading.Thread(target=_copy, args=ends, daemon=True).start()
    while select.select([0], [], [], PATIENCE_S)[0] and os.read(0, 64):
        continue


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
