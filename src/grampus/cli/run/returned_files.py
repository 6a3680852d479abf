"""Saves the files and folders that a task has returned, without unpickling its result."""

from __future__ import annotations

import stat
import tempfile
from collections.abc import Iterator
from operator import methodcaller
from pathlib import Path
from typing import TYPE_CHECKING

from grampus.cli.output import escape
from grampus.cli.run.tracking.files import save_file
from grampus.domain.values.layout import split_mapped
from grampus.domain.values.trailer import read_trailer
from grampus.errors import NotFound, Refused
from grampus.tasks.values.carried_files import OWN, read_index
from grampus.tasks.values.memory import as_file, map_file

if TYPE_CHECKING:
    from grampus.sdk.client import Client


def save_returned_files(client: Client, run: str, task: str, folder: Path) -> None:
    """The files of each element of a `map` go into a folder with its number."""
    sources = {task: folder}
    if "." not in task and client.task(run, task).elements is not None:
        done = (each for each in client.elements(run, task) if each.state == "SUCCEEDED")
        sources = {each.name: folder / str(each.number) for each in done}
    try:
        saved = sum(_save_result(client, run, *source) for source in sources.items())
    except OSError as error:
        raise Refused(f"{error.filename or folder} can't be written: {error.strerror}") from None
    if not saved:
        raise NotFound(
            f"{task} didn't return a Path from its own folder in this run\n"
            f"to list the files that it kept: grampus run files {run} {task}"
        )


def _save_result(client: Client, run: str, task: str, folder: Path) -> int:
    """Returns the number of files and folders in the result."""
    with tempfile.TemporaryDirectory(prefix="grampus-") as temporary:
        client.download_result(run, task, stored := Path(temporary, "result"))
        with open(stored, "rb") as file:
            data = map_file(file)
    try:
        members = list(_members(data))
    except (ValueError, TypeError, LookupError):
        raise Refused(f"the result of {task} is damaged") from None
    for name, mode, _ in members:
        path = folder / name
        if not path.resolve().is_relative_to(folder.resolve()):
            raise Refused(f"{escape(name)} would be saved outside of {folder}")
        if path.exists() and not (stat.S_ISDIR(mode) and path.is_dir()):
            raise Refused(f"{escape(str(path))} exists: use --to with another folder")
    for name, mode, content in members:
        path = folder / name
        if stat.S_ISDIR(mode):
            path.mkdir(parents=True, exist_ok=True)
        else:
            save_file(path, methodcaller("write", content))
            path.chmod(path.stat().st_mode | mode & stat.S_IXUSR)
    return len(members)


def _members(result: memoryview) -> Iterator[tuple[str, int, memoryview]]:
    """Yields the name, mode and content of each file and folder."""
    if (number := read_trailer(as_file(result)).description.archive) is None:
        return
    archive = split_mapped(result)[1][number]
    members, starts = read_index(archive)
    # Files that were passed on keep the folders of their inputs only if their names would clash.
    names = [f"/{name}/".partition(f"/{OWN}/")[2] or "." for name, *_ in members]
    if len(set(names)) < len(names):
        names = [name for name, *_ in members]
    for name, (_, size, mode, _), start in zip(names, members, starts, strict=False):
        yield name, mode, archive[start : start + size]
