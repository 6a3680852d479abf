"""Tells the owner of a file that it is damaged, whoever has read it.

A request or a background loop may catch the error. Its server has to stop using the file anyway.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from grampus.storage.sqlite.errors import Damaged

_owners: dict[Path, Callable[[Damaged], object]] = {}


def report(error: Damaged) -> Damaged:
    """Returns the error, for the caller to raise. Can be called on any thread."""
    if error.path and (owner := _owners.get(Path(error.path).absolute().parent)):
        owner(error)
    return error


@contextmanager
def receiving(folder: Path, owner: Callable[[Damaged], object]) -> Iterator[None]:
    """Passes the reports about the files in a folder to `owner`, on the reporting thread."""
    folder = folder.absolute()
    _owners[folder] = owner
    try:
        yield
    finally:
        _owners.pop(folder, None)
