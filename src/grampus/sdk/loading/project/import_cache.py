"""Remembers what a project's Python files declare, so that a deployment needn't import them again.

Rule: a file is skipped only if nothing that its import could have seen has changed: the modules and
files that it opened, the project's other data files and their folders, the folders that imports
search, the libraries and the environment. A file with any other effect is always imported. Packing,
checking and the comparison with the cluster happen every time.
"""

from __future__ import annotations

import hashlib
import os
import pickle
import stat
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from pathlib import Path
from types import ModuleType
from typing import TypeVar

import msgspec
from msgspec import Struct

from grampus.errors import Problem
from grampus.sdk.at_publish import BLOCKS
from grampus.sdk.loading.packages import is_installed
from grampus.system.file_reads import recording_reads
from grampus.system.portable import is_own_file
from grampus.tasks.effects.kinds import Effect, Kind

T = TypeVar("T")
#: A file that is younger than this could change again and keep its timestamp.
SETTLE_NS = 2 * 10**9
#: The number of projects that are remembered.
MAX_PROJECTS = 32
_GRAMPUS = os.path.join(Path(os.path.realpath(__file__)).parents[3], "")

#: By path: a value that changes whenever the file or folder does.
Stamps = dict[str, str]


class _Entry(Struct, frozen=True):
    environment: str
    stamps: Stamps
    #: A pickle.
    declarations: bytes


class _Stored(Struct):
    #: What every import may have seen. A library is only read by the first file that imports it.
    shared: Stamps = {}
    entries: dict[str, _Entry] = {}


class ImportCache:
    """For one deployment, in a process that hasn't run any of the user's code before."""

    def __init__(self, folder: Path, root: Path) -> None:
        self._root, self._real_root = root, os.path.join(os.path.realpath(root), "")
        self._file = folder / _digest([root, os.getcwd(), sys.executable, sys.version, sys.path])
        self._began = time.time_ns()
        self._old = _read(self._file)
        self._new = _Stored(self._old.shared)
        self._shared_paths: set[str] = set()
        self._has_libraries = False
        #: True once a library may hold something from outside, which later files would get unseen.
        self._is_tainted = False

    def read(
        self, path: Path, load: Callable[[set[Effect]], tuple[list[T], list[Problem]]]
    ) -> tuple[list[T], list[Problem]]:
        """Returns a file's declarations and problems. `load` imports it, and adds its effects."""
        environment, entry = _environment(), self._old.entries.get(str(path))
        if entry and entry.environment == environment and _are_current(entry.stamps):
            with suppress(Exception):  # The pickle may name a class of the project.
                found: list[T] = pickle.loads(entry.declarations)
                self._new.entries[str(path)] = entry
                return found, []
        effects: set[Effect] = set()
        blocks = BLOCKS.begun
        with recording_reads(Path(path.anchor)) as reads:
            found, problems = load(effects)
        modules = self._note_reads(map(str, reads))
        self._shared_paths.update(sys.path_importer_cache, self._folders_of([path]))
        is_outside = blocks != BLOCKS.begun or not all(map(_is_read_in_project, effects))
        self._is_tainted |= is_outside and self._has_libraries
        if not (problems or is_outside or self._is_tainted) and environment == _environment():
            stamps = self._stamps([str(path), *modules, *(each.path for each in effects)])
            if stamps is not None:
                with suppress(pickle.PicklingError, TypeError, AttributeError):
                    self._new.entries[str(path)] = _Entry(environment, stamps, pickle.dumps(found))
        return found, problems

    def _note_reads(self, reads: Iterable[str]) -> list[str]:
        """Returns the project's modules among them. Each file imports those anew."""
        modules = []
        for path in reads:
            is_code = path.endswith(".py") and not path.startswith(_GRAMPUS)
            if is_code and is_installed(path):
                self._has_libraries |= "-packages" in path
            elif is_code and path.startswith(self._real_root):
                modules.append(path)
                continue
            elif is_code:
                self._is_tainted = True  # The user's code from elsewhere, which isn't watched.
            self._shared_paths.add(path)
        return modules

    def _folders_of(self, files: Iterable[Path]) -> set[str]:
        """Returns the project's folders that lead to these files."""
        above = {each for file in files for each in file.parents}
        return {str(each) for each in above if each.is_relative_to(self._root)}

    def save(self, data_files: Collection[Path]) -> None:
        """`data_files` are those of the project. Compiled code may have read them unseen, and
        Grampus looks for files such as `uv.lock` beside them."""
        if self._new.entries == self._old.entries:
            return
        modules = (vars(each).get("__file__") for each in _modules())
        paths = {*self._shared_paths, *map(str, data_files), *filter(None, modules)}
        paths |= self._folders_of(data_files)
        if (stamps := self._stamps(paths - self._old.shared.keys())) is not None:
            self._new.shared = self._old.shared | stamps
            with suppress(OSError, UnicodeError):  # A read-only home, or a name that isn't UTF-8.
                _write(self._file, self._new)

    def _stamps(self, paths: Iterable[str]) -> Stamps | None:
        """Returns None if one of them may have changed since it was read."""
        stamps = {}
        for path in paths:
            stamps[path] = _stamp(path)
            with suppress(OSError):
                status = os.stat(path)
                margin = 0 if stat.S_ISDIR(status.st_mode) else SETTLE_NS
                if max(status.st_mtime_ns, status.st_ctime_ns) + margin >= self._began:
                    return None
        return stamps


def _modules() -> list[ModuleType]:
    return [each for each in list(sys.modules.values()) if type(each) is ModuleType]


def _is_read_in_project(effect: Effect) -> bool:
    """A lookup or a database isn't described by the stamp of one file."""
    is_read = effect.kind is Kind.DATASET and effect.what == f"read {effect.path}"
    return is_read and os.path.isfile(effect.path)


def _stamp(path: str) -> str:
    try:
        status = os.stat(path)
        if not stat.S_ISDIR(status.st_mode):
            return f"{status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"
        # Saving a file often changes the times of its folder, so only the names count.
        with os.scandir(path) as entries:
            return _digest(sorted(_name_of(x) for x in entries if x.name != "__pycache__"))
    except OSError:
        return ""


def _name_of(entry: os.DirEntry[str]) -> tuple[str, str]:
    """Reads don't show which link was followed, or that a compiled module was loaded."""
    if entry.name.endswith((".so", ".pyd")):
        return entry.name, _stamp(entry.path)
    return entry.name, os.path.realpath(entry) if entry.is_symlink() else ""


def _are_current(stamps: Stamps) -> bool:
    return all(_stamp(path) == stamp for path, stamp in stamps.items())


def _environment() -> str:
    return _digest(sorted(os.environ.items()))


def _digest(value: object) -> str:
    return hashlib.sha256(ascii(value).encode()).hexdigest()


def _read(file: Path) -> _Stored:
    with suppress(OSError, msgspec.DecodeError), file.open("rb") as opened:
        if is_own_file(opened.fileno(), 0o077):
            stored = msgspec.msgpack.decode(opened.read(), type=_Stored)
            if _are_current(stored.shared):
                return stored
    return _Stored()


def _write(file: Path, stored: _Stored) -> None:
    data = msgspec.msgpack.encode(stored)
    for folder in (file.parent.parent, file.parent):
        folder.mkdir(0o700, parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile(dir=file.parent, delete=False) as new:
        new.write(data)
    os.replace(new.name, file)
    for old in sorted(file.parent.iterdir(), key=os.path.getmtime)[:-MAX_PROJECTS]:
        old.unlink()
