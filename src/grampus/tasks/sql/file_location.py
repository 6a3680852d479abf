"""Detects writes to a database file that is deleted with the attempt.

A URL without a folder, such as `sqlite:///orders.db`, means a file in the working folder of the
attempt. It is meant for reading a file of the bundle. What a task writes there is lost when it
ends.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from sqlalchemy import URL

from grampus.tasks.failure import TaskFailure


@contextmanager
def refuse_lost_writes(
    url: URL, bundle: str | None, run: str, kept: Iterable[str] = ()
) -> Iterator[None]:
    """Raises TaskFailure at the end of the block if the database file has changed and will be
    deleted.

    `bundle`: folder of the workflow's files. `run`: id of the run, which is a part of the path of
    every working folder. `kept`: the folders of the datasets that the task writes."""
    name = url.database or ""
    if (
        url.get_backend_name() not in ("sqlite", "duckdb")
        or name in ("", ":memory:")
        or name.startswith("file:")
        or any(Path(name).resolve().is_relative_to(Path(each).resolve()) for each in kept)
    ):
        yield
        return
    file = Path(name)
    before = _state(file)
    yield
    if file.is_absolute() or _state(file) in (None, before):
        return
    folder = Path.cwd()
    if run in folder.parts or (bundle and folder.is_relative_to(Path(bundle).resolve())):
        raise TaskFailure(
            f"{name} was written in the folder of this attempt and is lost: name another one, "
            f"with four slashes: {url.get_backend_name()}:////folder/{file.name}. Or keep"
            " it in a folder that is a dataset, with `writes`"
        )


def _state(file: Path) -> tuple[int, int] | None:
    """Returns size and modification time of a file, or None if it is missing or empty."""
    try:
        found = file.stat()
    except OSError:
        return None
    return (found.st_size, found.st_mtime_ns) if found.st_size else None
