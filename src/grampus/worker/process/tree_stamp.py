"""Sums up the state of a tree without reading its files.

It relies on change times, which the kernel sets with every change, and no program can choose.
"""

from __future__ import annotations

import os
import stat
import zlib
from collections.abc import Callable, Collection


def tree_stamp(
    top: str,
    ignored: Collection[str] = (),
    on_folder: Callable[[str], None] = lambda path: None,
    on_file: Callable[[str], None] = lambda path: None,
) -> str:
    """Returns a text that changes whenever a program changes the tree, or "" if it can't be read.
    Compiled Python files and the `ignored` paths don't count. `on_folder` gets the path of each
    folder before that is read, and `on_file` the others. A path starts with "/", and the top is
    empty."""
    count = crc = 0
    todo = [""]
    try:
        while todo:
            path = todo.pop()
            status = os.lstat(top + path)
            state = f"{path}\0{status.st_mode}"
            if stat.S_ISDIR(status.st_mode):
                on_folder(path)
                names = sorted(set(os.listdir(top + path)) - {"__pycache__"})
                todo += [entry for name in names if (entry := f"{path}/{name}") not in ignored]
            else:
                on_file(path)
                state += f" {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"
            count, crc = count + 1, zlib.crc32(os.fsencode(state), crc)
    except OSError:
        return ""
    return f"{count}:{crc:08x}"
