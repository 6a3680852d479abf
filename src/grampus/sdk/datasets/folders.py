"""Checks the folder that you upload, and puts a download in place only when it is whole."""

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from grampus.datasets.attributes import set_attributes
from grampus.datasets.blobs import Fetch
from grampus.datasets.clearing import grant
from grampus.datasets.entries import REPLACED_FILE, Entry
from grampus.datasets.index import Index, Pack
from grampus.datasets.listing import list_folder
from grampus.datasets.progress import Meter, Progress
from grampus.datasets.reading import hash_file
from grampus.datasets.restore import restore
from grampus.domain.datasets.formats import FIRST_FORMAT
from grampus.errors import Refused, TooLarge, UsageError
from grampus.system.portable import IS_WINDOWS, lock_file

#: As for `restore`.
Announce = Callable[[list[Pack]], object] | None
#: The endings of write-ahead logs, each with the code that merges one into its database.
_LOGS = {
    "-wal": "import sqlite3; sqlite3.connect({!r}).execute('pragma wal_checkpoint(truncate)')",
    ".wal": "import duckdb; duckdb.connect({!r}).close()",
}


def check_source(folder: Path) -> None:
    """Raises UsageError unless `folder` is a folder whose databases are closed."""
    if not folder.exists():
        raise UsageError(f"there is no folder {folder}")
    if not folder.is_dir():
        raise UsageError(
            f"{folder} is a file, but a dataset is a folder, because databases keep logs beside"
            " their file. Move it into a folder of its own, and put that"
        )
    if os.path.lexists(reserved := folder / REPLACED_FILE):
        raise UsageError(f"Grampus needs the name of {reserved} for itself. Rename or delete it")
    for parent, _, names in os.walk(folder):
        for log in (Path(parent, name) for name in names if name[-4:] in _LOGS):
            database = str(log)[:-4]
            # Reading an open database would also release this process's locks on it.
            if os.path.isfile(database) and os.path.isfile(log) and log.stat().st_size:
                raise UsageError(
                    f"{database} is open, or wasn't closed: some of its changes are in {log.name}."
                    " Close the program or connection that uses it. If there is none, run this in"
                    f" Python: {_LOGS[log.name[-4:]].format(database)}"
                )


def download(
    folder: Path,
    index: Index,
    fetch: Fetch,
    replace: bool,
    progress: Progress,
    announce: Announce = None,
) -> None:
    """Builds the version in a hidden folder beside `folder`, and then swaps the two. After an
    error, `folder` is as it was, and the next call continues with what has arrived."""
    target = Path(os.path.realpath(folder))
    try:
        has_files = check_target(folder, target)
        if has_files and is_same(target, index, progress):
            with suppress(OSError):  # The folder may be somebody else's.
                set_attributes(bytes(target), index.entries.values())
            return
        if has_files and not replace:
            raise Refused(
                f"{folder} isn't empty. Name a new folder, or pass --replace (in Python,"
                " replace=True) to overwrite it, which deletes the files that the dataset lacks"
            )
        with work_folder(target) as work:
            new, old = work / "new", work / "old"
            is_sparse = any(entry.holes for entry in index.entries.values())
            if has_files and not new.exists() and not is_sparse:
                with suppress(shutil.Error):  # What can't be copied is downloaded.
                    shutil.copytree(target, new, symlinks=True)
            restore(new, index, fetch, announce=announce, progress=progress)
            if index.format == FIRST_FORMAT:  # It has no mode for the folder itself.
                shutil.copymode(work, new)
            grant(bytes(new), new.stat(), stat.S_IRWXU)  # Only a writable folder can move.
            sync_files(new, index)
            remove_folder(old, fetch)
            if has_files:
                target.rename(old)
            elif target.exists():
                shutil.copymode(target, new)
                target.rmdir()  # This fails if something was saved there meanwhile.
            new.rename(target)
            remove_folder(old, fetch)
    except OSError as error:
        raise Refused(f"{folder} cannot be written: {error.strerror or error}") from error


def check_target(folder: Path, target: Path) -> bool:
    """Returns True if it has anything in it."""
    if not target.exists():
        return False
    if not target.is_dir():
        raise UsageError(f"{folder} is a file, but a dataset is a folder: name another path")
    if Path.cwd().is_relative_to(target) or os.path.ismount(target):
        why = "is a mount point" if os.path.ismount(target) else "has your working directory"
        raise UsageError(f"{folder} {why}, so it can't be swapped: name a subfolder, such as data")
    return any(target.iterdir())


def is_same(folder: Path, index: Index, progress: Progress) -> bool:
    """Times don't count."""
    top, meter = bytes(folder), Meter(progress, "reading", index.content.size)
    try:
        listing = list_folder(top, index.entries, (), Meter(progress, "listing"))
        if [_shape(each.entry) for each in listing] != list(map(_shape, index.entries.values())):
            return False
        return all(
            hash_file(top, each, None, None, meter) == index.entries[each.entry.path].digests
            for each in listing
            if each.stamp
        )
    except (UsageError, TooLarge):
        return False


def _shape(entry: Entry) -> tuple[object, ...]:
    return entry.path, entry.kind, entry.mode, entry.size, entry.target, entry.holes


@contextmanager
def work_folder(target: Path) -> Iterator[Path]:
    """Yields the folder for one download at a time. It is deleted only after a success."""
    work = target.with_name(f".{target.name}.partial")
    work.mkdir(parents=True, exist_ok=True)
    with (work / "lock").open("w") as lock:
        try:
            if not IS_WINDOWS:
                lock_file(lock.fileno(), is_shared=False)
        except BlockingIOError:
            raise Refused(f"another download is writing {target}: wait for it to end") from None
        yield work
    with suppress(OSError):  # The next download may have begun.
        (work / "lock").unlink()
        work.rmdir()


def sync_files(folder: Path, index: Index) -> None:
    """Without this, a power cut could leave files with the right sizes and the wrong bytes."""
    for entry in index.entries.values():
        if entry.size and not IS_WINDOWS:
            with suppress(PermissionError), (folder / os.fsdecode(entry.path)).open("rb") as file:
                os.fsync(file.fileno())


def remove_folder(folder: Path, fetch: Fetch) -> None:
    if folder.exists():
        restore(folder, None, fetch)
        folder.rmdir()
