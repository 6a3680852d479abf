"""Gives an attempt a writable home folder where bubblewrap has no overlays.

The folder is a copy of the image's. Large parts are mounted read-only instead.
"""

from __future__ import annotations

import os
import shutil
from collections import deque
from itertools import islice
from pathlib import Path

#: Limits for one copy. The entries that are closest to the top come first.
_MAX_ENTRIES, _MAX_BYTES = 200, 8 << 20


def copy_home(source: Path, copy: Path) -> list[Path] | None:
    """Returns the relative paths that still have to be mounted, or None if even the top has too
    many entries. Raises OSError."""
    entries, size = _MAX_ENTRIES, _MAX_BYTES
    todo, left = deque([Path()]), []
    while todo:
        path = todo.popleft()
        found = source / path
        if found.is_symlink():
            (copy / path).unlink(missing_ok=True)  # A preparation may be repeated.
            (copy / path).symlink_to(os.readlink(found))
        elif found.is_dir() and len(inner := list(islice(found.iterdir(), entries + 1))) <= entries:
            (copy / path).mkdir(0o700, parents=True, exist_ok=True)
            todo += sorted(path / each.name for each in inner)
            entries -= len(inner)
        elif found.is_file() and found.stat().st_size <= size:
            shutil.copy2(found, copy / path)
            size -= found.stat().st_size
        else:
            left.append(path)
    return left if copy.is_dir() else None
