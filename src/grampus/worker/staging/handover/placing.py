"""Applies the changes of earlier tasks to a fresh copy of the bundle.

All that it writes gets a deployed time, so whatever looks for an attempt's own writes takes it for
part of the bundle.
"""

from __future__ import annotations

import os
import shutil
import time
import zipfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path, PurePosixPath

import msgspec
from msgspec import Struct

from grampus.domain.training.folder_changes import (
    CHANGES_MEMBER,
    DELETED,
    FOLDER,
    STAND_IN,
    Inherited,
)
from grampus.storage import split_archive
from grampus.system.own_changes import deployed_time
from grampus.tasks.failure import TaskFailure

PathOf = Callable[[str], str]
_RECORD = "inherited.msgpack"


class Placed(Struct, frozen=True, array_like=True):
    """A path as an attempt has found it."""

    version: str
    size: int = 0
    time_ns: int = 0
    #: See `Inherited.doubt`.
    doubt: str = ""


def save_record(records: Path, placed: Mapping[str, Placed]) -> None:
    """The attempt may outlive this process. Raises OSError."""
    records.mkdir(mode=0o700, parents=True, exist_ok=True)
    (records / _RECORD).write_bytes(msgspec.msgpack.encode(placed))


def load_record(records: Path) -> dict[str, Placed]:
    try:
        return msgspec.msgpack.decode((records / _RECORD).read_bytes(), type=dict[str, Placed])
    except FileNotFoundError:
        return {}


def read_changes(archive: str, path_of: PathOf) -> bytes:
    with _opened(archive, path_of) as file:
        return file.read(CHANGES_MEMBER)


def place(folder: str, paths: Mapping[str, Inherited], path_of: PathOf) -> dict[str, Placed]:
    """It blocks, and can be repeated after an OSError. Raises TaskFailure."""
    for name in sorted(paths, reverse=True):  # The entries of a folder go before it.
        if (path := PurePosixPath(name)).is_absolute() or ".." in path.parts or not path.parts:
            raise TaskFailure(f"an earlier task has left a path that is not allowed: {name!r}")
        if not name.endswith("/"):
            with suppress(FileNotFoundError, NotADirectoryError, IsADirectoryError):
                os.unlink(f"{folder}/{name}")
        elif paths[name].version == DELETED:
            shutil.rmtree(f"{folder}/{name}__pycache__", ignore_errors=True)
            with suppress(OSError):  # Another task may have added a file.
                os.rmdir(f"{folder}/{name}")
    by_archive: dict[str, list[str]] = {}
    for name, each in paths.items():
        if each.version != DELETED:
            by_archive.setdefault(each.archive, []).append(name)
    for name in by_archive.pop("", ()):
        with _making_parent(folder, name, paths[name]):
            if paths[name].version != FOLDER:
                with open(f"{folder}/{name}", "xb") as stand_in:
                    stand_in.write(STAND_IN)
    for archive, names in by_archive.items():
        with _opened(archive, path_of) as file:
            for name in names:
                with _making_parent(folder, name, paths[name]):
                    _extract(file, paths[name].member, f"{folder}/{name}")
    return _set_times(folder, paths)


@contextmanager
def _opened(archive: str, path_of: PathOf) -> Iterator[zipfile.ZipFile]:
    with open(path_of(archive), "rb") as frame:
        with zipfile.ZipFile(split_archive.open_whole(frame, path_of)) as file:
            yield file


@contextmanager
def _making_parent(folder: str, name: str, inherited: Inherited) -> Iterator[None]:
    try:
        os.makedirs(os.path.dirname(f"{folder}/{name}"), 0o700, exist_ok=True)
        yield
    except (FileExistsError, NotADirectoryError):
        raise TaskFailure(
            f"it can't get {name} from {inherited.task}, because the tasks before it use one name"
            " for both a file and a folder. Rename one of them, or list it in `scratch`"
        ) from None


def _extract(archive: zipfile.ZipFile, member: str, target: str) -> None:
    mode = 0o600 | archive.getinfo(member).external_attr >> 16 & 0o100
    with open(os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as out:
        with archive.open(member) as content:
            shutil.copyfileobj(content, out)


def _set_times(folder: str, paths: Mapping[str, Inherited]) -> dict[str, Placed]:
    """The files of later tasks are newer, as `make` would expect."""
    now = time.time_ns() // 1_000_000
    placed = {name: Placed(each.version) for name, each in paths.items()}
    for age, (name, each) in enumerate(reversed([*paths.items()]), 1):
        if each.version not in (DELETED, FOLDER):
            at = deployed_time(now - age)
            os.utime(f"{folder}/{name}", ns=(at, at))
            status = os.stat(f"{folder}/{name}")
            placed[name] = Placed(each.version, status.st_size, status.st_mtime_ns, each.doubt)
    at = deployed_time(now - 1)
    for parent in {each for name in paths for each in PurePosixPath(name + "_").parents}:
        with suppress(FileNotFoundError, NotADirectoryError):
            os.utime(f"{folder}/{parent}", ns=(at, at))
    return placed
