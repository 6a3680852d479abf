"""Lets a returned `Path` carry its content, because the folder of an attempt is deleted.

The files are one buffer of the result: their bytes, a JSON index, and the length of the index.
Stored pickles name `Archive` and `restore_path`, so these must keep their names and this module.
"""

from __future__ import annotations

import atexit
import json
import os
import pickle
import re
import stat
from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping
from contextvars import ContextVar
from functools import cache
from itertools import accumulate, count
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

from grampus.domain.run import MAX_KEPT_FILES, OUTPUT_NOT_KEPT
from grampus.tasks.failure import TaskFailure
from grampus.tasks.values.equal_paths import KNOWN_PATHS
from grampus.tasks.values.room import wait_for_room

if TYPE_CHECKING:
    from grampus.tasks.masking.masks import Masks

#: The top folders in an archive: for the attempt's own folder, the files of its inputs, and its
#: temporary folder.
OWN, RECEIVED, TMPDIR = "own", "received", "tmp"
_PIECE_BYTES = 1024 * 1024
#: The names of what this task has received, by the folder of their archive. Folders end with /.
UNPACKED: dict[str, set[str]] = {}
#: What comes before the name that a received file had in the task that wrote it.
_INPUT_FOLDER = re.compile(rf".*/input\.\d+/{OWN}(?:/|$)")


def original_name(path: str) -> str:
    """Returns the name that a received file had where it was written, and "" for other paths."""
    match = _INPUT_FOLDER.match(path.replace(os.sep, "/")) if "input." in path else None
    return path[match.end() :] or "." if match else ""


def has_unpacked() -> bool:
    """Returns False if this process has no received files."""
    return bool(UNPACKED or _temporary_folder.cache_info().currsize)


class CarriedFiles:
    """Collects the files of the paths in one result. It unpickles as their `Archive`."""

    def __init__(self, roots: Mapping[str, str], travels: Callable[[Path], bool]) -> None:
        """`roots` has the top folder in the archive for each folder whose paths can travel.
        `travels` decides about such a path."""
        self._roots, self._travels = roots, travels
        #: Each path in the result, with its name in the archive; "" if it stays a plain path.
        self.names: dict[Path, str] = {}
        self._members: dict[str, tuple[str, int, int]] = {}
        self._changed: dict[str, int] = {}
        #: Takes the place of the archive among the buffers of the pickle.
        self.placeholder = pickle.PickleBuffer(bytearray(1))

    def __reduce__(self) -> tuple[Any, ...]:
        return Archive, (self.placeholder,)

    def add(self, path: Path) -> str:
        """Returns the entry of `names` for a path. Raises TaskFailure if it can't travel."""
        if path not in self.names:
            self.names[path] = self._add(path) if os.path.lexists(path) else ""
        return self.names[path]

    def _add(self, path: Path) -> str:
        place = Path(os.path.normpath(path.parent.resolve() / path.name))
        for given, top in self._roots.items():
            root = os.path.realpath(given)
            if place.is_relative_to(root) and self._travels(path):
                for each, status in walk(str(place)):
                    self._add_member(top + each[len(root) :], each, status)
                return top + str(place)[len(root) :]
        return ""

    def _add_member(self, name: str, path: str, status: os.stat_result) -> None:
        is_folder = stat.S_ISDIR(status.st_mode)
        if not is_folder and not stat.S_ISREG(status.st_mode):
            _refuse(name, "it is a link or a special file. Copy or delete it")
        mode = stat.S_IFMT(status.st_mode) | 0o600 | status.st_mode & stat.S_IXUSR
        self._members[name] = path, 0 if is_folder else status.st_size, mode
        self._changed[name] = status.st_mtime_ns
        if len(self._members) > MAX_KEPT_FILES + 1:
            _refuse(name, f"a result can have {MAX_KEPT_FILES:,} files. Put them into an archive")

    def own_paths(self) -> tuple[str, ...]:
        """Returns `Description.carried`."""
        own = (name for name in self.names.values() if name.startswith(OWN))
        return tuple(name[len(OWN) + 1 :] for name in own if name.isprintable())

    def paths(self) -> set[str]:
        """Returns the real paths of all files and folders that travel."""
        return {path for path, _, _ in self._members.values()}

    def check_secrets(self, masks: Masks) -> None:
        """The worker would refuse the result too, but it can't name the file."""
        for name in self._members:
            if secret := masks.find_secret(self._content(name)):
                _refuse(name, f"it contains the value of {secret}")

    def archive(self) -> tuple[int, Iterator[bytes]]:
        """Returns the size and the bytes of the archive."""
        # Only the order of the timestamps is kept, so that equal files give an equal result, which
        # the cache recognizes.
        ages = {}
        for are_folders in (True, False):
            names = [n for n, each in self._members.items() if stat.S_ISDIR(each[2]) == are_folders]
            names.sort(key=lambda name: (self._changed[name], name), reverse=True)
            ages.update({name: age for age, name in enumerate(names)})
        members = sorted((name, *each[1:], ages[name]) for name, each in self._members.items())
        index = json.dumps(members).encode()

        def pieces() -> Iterator[bytes]:
            for name, *_ in members:
                yield from self._content(name)
            yield index + len(index).to_bytes(8)

        return sum(size for _, size, *_ in members) + len(index) + 8, pieces()

    def _content(self, name: str) -> Iterator[bytes]:
        path, left, mode = self._members[name]
        if stat.S_ISDIR(mode):
            return
        try:
            with open(path, "rb") as file:
                while piece := file.read(min(left, _PIECE_BYTES)):
                    left -= len(piece)
                    yield piece
                if left or file.read(1):
                    _refuse(name, "something is still writing to it")
        except OSError as error:
            _refuse(name, f"it can't be read: {error.strerror}")


def walk(top: str) -> Iterator[tuple[str, os.stat_result]]:
    """Yields a path and everything below it, without following links."""
    todo = [top]
    while todo:
        path = todo.pop()
        yield path, (status := os.lstat(path))
        if stat.S_ISDIR(status.st_mode):
            todo += [f"{path}/{name}" for name in os.listdir(path)]


def _refuse(name: str, why: str) -> NoReturn:
    raise TaskFailure(f"can't return {name.partition('/')[2]}: {why}", (OUTPUT_NOT_KEPT,))


class Destination:
    """Where the archives of one reader are unpacked."""

    def __init__(self, folder: str = "") -> None:
        """Without a `folder`, the files last until this process exits."""
        self._folder, self._numbers = folder, count()
        #: If it is set, paths are collected here instead of being unpacked.
        self.postponed: dict[Path, tuple[Archive, str]] | None = None

    def new_folder(self) -> Path:
        # The names aren't random, so that a task which passes a path on returns the same bytes.
        root = Path(self._folder or _temporary_folder())
        while True:
            try:
                (folder := root / f"input.{next(self._numbers)}").mkdir(0o700, parents=True)
            except FileExistsError:
                continue
            if self._folder:
                UNPACKED[str(folder)] = set()
            return folder


@cache
def _temporary_folder() -> str:
    import shutil
    import tempfile

    folder = tempfile.mkdtemp(prefix="grampus-results-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return folder


TEMPORARY = Destination()
DESTINATION: ContextVar[Destination] = ContextVar("destination")


def read_index(archive: memoryview) -> tuple[list[list[Any]], list[int]]:
    """Returns the name, size, mode and age of each member, and where each one starts."""
    members = json.loads(bytes(archive[-8 - int.from_bytes(archive[-8:]) : -8]))
    return members, [0, *accumulate(size for _, size, *_ in members)]


class Archive:
    """The files of a result that is being read."""

    def __init__(self, data: bytearray | memoryview) -> None:
        self._data = memoryview(data)
        self._members, self._starts = read_index(self._data)
        self.folder = DESTINATION.get(TEMPORARY).new_folder()
        self._now_ns = self.folder.stat().st_mtime_ns

    def _number(self, name: str) -> int:
        return bisect_left(self._members, [name])

    def outermost(self, name: str) -> str:
        """Returns the topmost folder around a member that travels too, or the member itself."""
        while self._members[self._number(parent := name.rpartition("/")[0])][0] == parent:
            name = parent
        return name

    def equals(self, name: str, path: Path) -> bool:
        """Returns True if `path` has the content of a member, and of companions such as the
        `a.idx` beside `a.bin`."""
        parent = name[: -len(path.name)]
        stem = parent + path.name.partition(".")[0]
        below = range(self._number(name + "/"), self._number(name + "0"))
        companions = range(self._number(stem + "."), self._number(stem + "/"))[:10]
        try:
            return sum(1 for _ in walk(str(path))) == 1 + len(below) and all(
                self._has_content(number, path.parent / self._members[number][0][len(parent) :])
                for number in {self._number(name), *below, *companions}
            )
        except OSError:
            return False

    def _has_content(self, number: int, path: Path) -> bool:
        _, size, mode, _ = self._members[number]
        if stat.S_ISDIR(mode):
            return path.is_dir()
        data = self._data[self._starts[number] :][:size]
        with path.open("rb") as file:
            pieces = (bytes(data[at : at + _PIECE_BYTES]) for at in range(0, size, _PIECE_BYTES))
            return all(file.read(_PIECE_BYTES) == piece for piece in pieces) and not file.read(1)

    def unpack(self, name: str) -> None:
        """Writes a file, or a folder with its content."""
        # "0" is the character after the slash.
        own, first, end = (self._number(name + tail) for tail in ("", "/", "0"))
        unpacked = UNPACKED.get(str(self.folder), set())
        for number in (own, *range(first, end)):
            member, size, mode, _ = self._members[number]
            path, start = self.folder / member, self._starts[number]
            (path if stat.S_ISDIR(mode) else path.parent).mkdir(parents=True, exist_ok=True)
            if stat.S_ISDIR(mode):
                unpacked.add(f"{member}/")
            elif not path.exists():
                if size > _PIECE_BYTES:
                    wait_for_room(str(self.folder), size, "its input")
                path.write_bytes(self._data[start : start + size])
                path.chmod(stat.S_IMODE(mode))
                unpacked.add(member)
        for number in (own, *range(first, end)):
            member, *_, age = self._members[number]
            changed = self._now_ns - age * 1_000_000
            os.utime(self.folder / member, ns=(changed, changed))


def restore_path(archive: Archive, name: str) -> Path:
    """Returns the path of the reader's own copy."""
    path, postponed = archive.folder / name, DESTINATION.get(TEMPORARY).postponed
    if postponed is None:
        archive.unpack(name)
    else:
        postponed[path] = archive, name
    return known.path_for(archive, name) if (known := KNOWN_PATHS.get()) else path
