"""Copies the installed package to a folder that is named after its content, and repairs that copy.

Hard links would follow an edit in place. Several workers may fill one copy at once without a lock,
because they write the same bytes, and each file appears by a rename.
"""

from __future__ import annotations

import glob
import hashlib
import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus.storage.machine_id import boot_id
from grampus.system.kept_release import METADATA, ORIGIN, SITE

_SEAL, _BYTECODE = "seal", "__pycache__"


class Seal(Struct, frozen=True):
    """Says when a copy was last found equal to its installation, byte for byte."""

    #: `_Listing.stamp` of both.
    installed: str = ""
    copied: str = ""
    #: Nothing is synced to the disk, so a seal lasts only until the machine restarts.
    boot: str = ""
    #: `_Listing.bytecode` of the installation, as far as it has been copied.
    bytecode: dict[str, int] = {}


def read_seal(copy: Path) -> Seal:
    try:
        return msgspec.json.decode((copy / _SEAL).read_bytes(), type=Seal)
    except (OSError, ValueError):
        return Seal()


def is_intact(copy: Path) -> bool:
    """Returns True if nobody has touched a copy since it was sealed."""
    seal = read_seal(copy)
    return seal.boot == boot_id() and seal.copied == _list_copy(copy).stamp


class _Listing:
    """The contents of some folders, without bytecode. Keys are paths within a copy."""

    def __init__(self, roots: Mapping[str, str]) -> None:
        self.files: dict[str, str] = {}
        self.folders: dict[str, str] = {}
        #: When the `__pycache__` of each folder last changed.
        self.bytecode: dict[str, int] = {}
        self._versions: list[str] = []
        for name, path in roots.items():
            if os.path.isdir(path):
                self._add_folder(name, path)
            elif os.path.isfile(path):
                self._versions.append(f"{name} {os.stat(path).st_ctime_ns}")
        #: Changes with each write. It rests on change times, which no program can set.
        self.stamp = _digest("\0".join(sorted(self._versions)))

    def _add_folder(self, folder: str, path: str) -> None:
        self.folders[folder] = path
        with os.scandir(path) as entries:
            for entry in entries:
                name = f"{folder}/{entry.name}"
                if entry.is_file():
                    status = entry.stat()
                    self.files[name] = entry.path
                    self._versions.append(f"{name} {status.st_size} {status.st_ctime_ns}")
                elif entry.name == _BYTECODE:
                    self.bytecode[folder] = entry.stat().st_mtime_ns
                elif entry.is_dir():
                    self._add_folder(name, entry.path)


def _list_copy(copy: Path) -> _Listing:
    return _Listing({name: str(copy / name) for name in (SITE, METADATA, ORIGIN)})


class Installation:
    """The installed package as it is now. All methods raise OSError."""

    def __init__(self, package: str) -> None:
        self._package = os.path.realpath(package)
        self._origin = f"{self._package}\n{sys.prefix}\n"
        self._roots = {f"{SITE}/grampus": self._package, **_find_metadata()}
        self._listing = _Listing(self._roots)

    def copy_in(self, store: Path) -> Path:
        """Returns the path for its copy: `INSTALLATION-CONTENT`, with a digest of each."""
        family = _digest(self._origin)[:8]
        for copy in store.glob(f"{family}-*"):
            if read_seal(copy).installed == self._listing.stamp:
                return copy
        content = hashlib.sha256()
        for name, data in sorted(self._contents.items()):
            content.update(b"%b\0%d\0%b" % (os.fsencode(name), len(data), data))
        return store / f"{family}-{content.hexdigest()[:16]}"

    @cached_property
    def _contents(self) -> dict[str, bytes]:
        contents = {name: _read(path) for name, path in self._listing.files.items()}
        if not os.path.isdir(self._package) or _Listing(self._roots).stamp != self._listing.stamp:
            raise OSError(f"{self._package} is being changed")
        return contents

    def fill(self, copy: Path) -> None:
        """Makes the folder `copy` equal to the installation."""
        seal = before = read_seal(copy)
        if not is_intact(copy):
            self._copy_files(copy)
            seal = Seal(copied=_list_copy(copy).stamp, boot=boot_id())
        for folder, changed in self._listing.bytecode.items():
            if seal.bytecode.get(folder) != changed:
                with suppress(OSError):  # Python compiles what is missing.
                    self._copy_bytecode(folder, copy)
        seal = replace(seal, installed=self._listing.stamp, bytecode=self._listing.bytecode)
        if seal != before:
            with suppress(OSError):  # Then the next start compares the files again.
                _write(copy, _SEAL, msgspec.json.encode(seal))

    def _copy_files(self, copy: Path) -> None:
        contents, found = self._contents, _list_copy(copy)
        for path in found.folders.values():
            os.chmod(path, 0o755)
        for name in found.files.keys() - contents.keys():
            (copy / name).unlink(missing_ok=True)
        for folder in found.bytecode:  # It may stem from a changed file, or be torn by a power cut.
            for compiled in (copy / folder / _BYTECODE).iterdir():
                compiled.unlink(missing_ok=True)
        for folder in self._listing.folders:
            (copy / folder / _BYTECODE).mkdir(parents=True, exist_ok=True)
        origin = os.fsencode(self._origin)
        if not (copy / ORIGIN).exists() or (copy / ORIGIN).read_bytes() != origin:
            _write(copy, ORIGIN, origin)
        for name, data in contents.items():
            if name not in found.files or _read(found.files[name]) != data:
                _write(copy, name, data, like=os.stat(self._listing.files[name]))
        if not os.access(self._package, os.W_OK):
            # Tasks can't delete or rename the installed files, so the same goes for these.
            for folder in (SITE, *self._listing.folders):
                (copy / folder).chmod(0o555)

    def _copy_bytecode(self, folder: str, copy: Path) -> None:
        for compiled in Path(self._listing.folders[folder], _BYTECODE).glob("*.pyc"):
            name, status = f"{folder}/{_BYTECODE}/{compiled.name}", compiled.stat()
            target = f"{copy}/{name}"
            if not os.path.exists(target) or os.stat(target).st_mtime_ns < status.st_mtime_ns:
                _write(copy, name, compiled.read_bytes(), like=status)


def _find_metadata() -> dict[str, str]:
    """Returns Grampus's `.dist-info`, by its path in a copy. `importlib.metadata` loads slowly."""
    for folder in sys.path:
        for name in glob.glob("grampus-*.dist-info", root_dir=folder):
            return {f"{METADATA}/{name}": os.path.join(folder, name)}
    return {}


def _digest(text: str) -> str:
    return hashlib.sha256(os.fsencode(text)).hexdigest()


def _read(path: str) -> bytes:
    with open(path, "rb", buffering=0) as file:
        return file.read()


def _write(copy: Path, name: str, data: bytes, like: os.stat_result | None = None) -> None:
    """Writes a read-only file. Bytecode stays valid only if its source keeps the time of `like`."""
    aside = f"{copy}/{os.urandom(8).hex()}.new"
    mode = 0o555 if like is not None and like.st_mode & 0o100 else 0o444
    try:
        with open(os.open(aside, os.O_WRONLY | os.O_CREAT, mode), "wb") as file:
            file.write(data)
        if like is not None:
            os.utime(aside, ns=(like.st_atime_ns, like.st_mtime_ns))
        os.replace(aside, f"{copy}/{name}")
    except OSError:
        Path(aside).unlink(missing_ok=True)
        raise
