"""Records which files of a folder this Python reads or imports, with an audit hook.

It doesn't see what other processes or compiled libraries open.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from importlib.util import source_from_cache
from pathlib import Path
from typing import Any

#: For each recording: its folder, and whether the first use of each file was to read it.
_recordings: dict[object, tuple[str, dict[str, bool]]] = {}


@contextmanager
def recording_reads(folder: Path) -> Iterator[list[Path]]:
    """Yields a list that is filled at the end of the block. It leaves out the files that this
    Python wrote before it read them."""
    _install_hook()
    key, real, found = object(), os.path.realpath(folder), list[Path]()
    seen: dict[str, bool] = {}
    _recordings[key] = os.path.join(real, ""), seen
    try:
        yield found
    finally:
        del _recordings[key]
        found += [folder / name for name, is_read in list(seen.items()) if is_read]


@cache
def _install_hook() -> None:
    sys.addaudithook(_on_event)  # Python can't remove a hook.


def _on_event(event: str, arguments: tuple[Any, ...]) -> None:
    if not _recordings or event not in ("open", "sqlite3.connect"):
        return
    with suppress(TypeError, ValueError, OSError):  # Such as a descriptor instead of a path.
        path = os.path.realpath(os.fsdecode(arguments[0]))
        if path.endswith(".pyc"):
            path = source_from_cache(path)
        is_output = event == "open" and arguments[2] & (os.O_WRONLY | os.O_TRUNC)
        for prefix, seen in list(_recordings.values()):
            if path.startswith(prefix):
                seen.setdefault(path.removeprefix(prefix), not is_output and os.path.isfile(path))
