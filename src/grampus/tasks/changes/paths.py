"""Reports where a received path doesn't act like the relative one that a task has returned."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import wraps
from pathlib import Path, PurePath
from typing import Any

from grampus.tasks.changes.objects import best_effort, is_users_file
from grampus.tasks.values.carried_files import original_name

#: Who is told about a join. The calls of a local dynamic run are nested in its function.
_listeners: list[Callable[[str], None]] = []


@best_effort
def check_folders(paths: Iterable[object], refuse: Callable[[str], None]) -> None:
    """Reports the folders of one argument that would be a single one in plain Python."""
    listings: dict[str, set[str]] = {}
    for path in paths:
        if isinstance(path, Path) and (name := original_name(str(path))) and path.is_dir():
            names = set(os.listdir(path))
            if listings.setdefault(name, names) != names:
                refuse(
                    f"it got separate copies of the folder {name}, each with the files of one"
                    " call. Return the files instead, or give each call's folder its own name"
                )
                return


@contextmanager
def checking_joins(refuse: Callable[[str], None], with_os_path: bool) -> Iterator[None]:
    """Reports if the user's code appends a received path to a folder, which discards the folder.

    Nothing on the disk need show this: `(lake / path).write_bytes(path.read_bytes())` leaves the
    file as it was. So the joining functions are wrapped during the block."""
    places: list[tuple[Any, str]] = [(PurePath, "__truediv__"), (PurePath, "joinpath")]
    places += [(os.path, "join")] * with_os_path
    originals = [(owner, name, getattr(owner, name)) for owner, name in places]
    originals = [each for each in originals if not hasattr(each[2], "__wrapped__")]
    _listeners.append(refuse)
    for owner, name, join in originals:
        setattr(owner, name, _checked(join))
    try:
        yield
    finally:
        _listeners.remove(refuse)
        for owner, name, join in originals:
            setattr(owner, name, join)


def _checked(join: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(join)
    def checked(folder: Any, *parts: Any) -> Any:
        for part in parts:
            if isinstance(part, str | PurePath) and (name := original_name(str(part))):
                file = sys._getframe(1).f_code.co_filename
                is_users = is_users_file(file) or file.endswith("expressions.py")
                if is_users and _listeners and os.path.abspath(folder) != os.getcwd():
                    _listeners[-1](
                        f"it joined a folder and its copy of {name}, but a received path is"
                        " absolute, so the folder is ignored. Write `folder / path.name`, or"
                        " pass the relative name as a string"
                    )
        return join(folder, *parts)

    return checked
