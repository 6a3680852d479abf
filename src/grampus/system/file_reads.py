"""Records which files of a folder this Python reads or imports, with an audit hook.

It doesn't see what other processes or compiled libraries open.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import cache
from importlib.util import source_from_cache
from pathlib import Path
from typing import Any, Literal

_Use = Literal["read", "write", "connect"]
_listeners: list[Callable[[str, _Use], None]] = []


@contextmanager
def _watching_opens(on_open: Callable[[str, _Use], None]) -> Iterator[None]:
    """Calls `on_open` before a file is opened, with its path as given and its use."""
    _install_hook()
    _listeners.append(on_open)
    try:
        yield
    finally:
        _listeners.remove(on_open)


@contextmanager
def recording_reads(folder: Path, made: list[Path] | None = None) -> Iterator[list[Path]]:
    """Yields a list that is filled at the end of the block. It leaves out the files that this
    Python wrote before it read them.

    `made` gets those instead. It also takes the databases without rows, which connecting creates.
    """
    prefix, found = os.path.join(os.path.realpath(folder), ""), list[Path]()
    seen: dict[str, _Use] = {}  # The first use of each file.

    def on_open(name: str, use: _Use) -> None:
        path = os.path.realpath(name)
        if path.endswith(".pyc"):
            path = source_from_cache(path)
        if path.startswith(prefix):
            seen.setdefault(path.removeprefix(prefix), use if os.path.isfile(path) else "write")

    try:
        with _watching_opens(on_open):
            yield found
    finally:
        for name, use in list(seen.items()):
            if made is not None and (use == "write" or _is_blank(use, folder / name)):
                made.append(folder / name)
            elif use != "write":
                found.append(folder / name)


def _is_blank(use: _Use, database: Path) -> bool:
    """Returns True if it was opened as a database, and none of its tables has a row."""
    if use != "connect":
        return False
    import sqlite3  # Few programs get here.

    address = f"{database.absolute().as_uri()}?mode=ro"
    with suppress(sqlite3.Error), closing(sqlite3.connect(address, uri=True)) as opened:
        tables = opened.execute("SELECT name FROM sqlite_master WHERE type = 'table'").fetchall()
        return not any(opened.execute(f'SELECT 1 FROM "{x}"').fetchone() for (x,) in tables)
    return False


@cache
def _install_hook() -> None:
    sys.addaudithook(_on_event)  # Python can't remove a hook.


def _on_event(event: str, arguments: tuple[Any, ...]) -> None:
    if not _listeners or event not in ("open", "sqlite3.connect"):
        return
    for on_open in _listeners:
        with suppress(TypeError, ValueError, OSError):  # Such as a descriptor instead of a path.
            use: _Use = "connect"
            if event == "open":
                use = "write" if arguments[2] & (os.O_WRONLY | os.O_TRUNC | os.O_APPEND) else "read"
            on_open(os.fsdecode(arguments[0]), use)
