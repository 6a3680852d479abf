"""Determines the current ledger and log of a data folder, and replaces both with one rename.

Generation 0 is DIR/ledger and DIR/log themselves, generation N is DIR/ledger/N and DIR/log/N. A
snapshot from another server becomes the next generation. When it is complete and durable, the file
DIR/generation is replaced. So a new ledger is never used with an old WAL or an old log, and after a
crash at any moment one of the two generations is current.
"""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from msgspec import Struct

from grampus.errors import FolderError
from grampus.storage.sqlite.errors import AFTER_DAMAGE, FolderDamaged, storage_failed
from grampus.storage.wal.disk import Disk

_POINTER = "generation"


class Generation(Struct, frozen=True):
    """One generation of the data folder `folder`."""

    folder: Path
    number: int

    @property
    def ledger(self) -> Path:
        """Folder of the ledger's files."""
        return self._part("ledger")

    @property
    def log(self) -> Path:
        return self._part("log")

    @property
    def copy_mark(self) -> Path:
        """This file exists while the ledger is a copy of another server's, and not compared."""
        return self.ledger / "copied"

    @property
    def next(self) -> Generation:
        return Generation(self.folder, self.number + 1)

    def _part(self, name: str) -> Path:
        part = self.folder / name
        return part / str(self.number) if self.number else part

    @classmethod
    def current(cls, folder: Path) -> Generation:
        """Returns the current generation. Raises FolderError if DIR/generation is damaged or
        missing, or if its log is missing.

        Every current generation has a log, even if there is no ledger yet."""
        file = folder / _POINTER
        try:
            text = file.read_text("ascii", "replace").strip()
        except FileNotFoundError:
            text = "0"
        except OSError as error:
            raise FolderError(f"{file} cannot be read: {error}") from error
        found = cls(folder, int(text)) if text.isdecimal() else None
        if found is None or not (found.has_log or found._is_first):
            raise FolderDamaged(
                f"{file} is damaged or lost, or the log that it names is: nothing was changed;"
                f" {AFTER_DAMAGE}",
                file,
            )
        return found

    @property
    def has_log(self) -> bool:
        try:
            return any(name.endswith(".log") for name in os.listdir(self.log))
        except (FileNotFoundError, NotADirectoryError):
            return False
        except OSError as error:
            raise FolderError(f"{self.log} cannot be read: {error.strerror}") from error

    @property
    def _is_first(self) -> bool:
        """True for generation 0 if there has never been another one."""
        top = self.folder / "log"
        others = top.is_dir() and any(map(str.isdecimal, os.listdir(top)))
        return self.number == 0 and not others

    def prepare(self) -> None:
        """Makes the folders of this generation, and deletes files that an earlier attempt left
        there."""
        for part in (self.ledger, self.log):
            shutil.rmtree(part, ignore_errors=True)
            try:
                part.mkdir(mode=0o700, parents=True)
            except OSError as error:
                raise storage_failed("make", part, error) from error

    def make_current(self, disk: Disk) -> None:
        """Makes the names in the folders of this generation durable, and then makes it the current
        one."""
        for part in (self.ledger, self.log):
            disk.sync_folder(part)
            disk.sync_folder(part.parent)
        new = self.folder / (_POINTER + ".new")
        fd = disk.open(new, create=True)
        try:
            disk.write(fd, b"%d\n" % self.number, 0)
            disk.sync(fd)
        finally:
            disk.close(fd)
        disk.rename(new, self.folder / _POINTER)
        disk.sync_folder(self.folder)

    def remove_others(self) -> None:
        """Deletes all other generations. Requires the lock of the data folder."""
        for name in ("ledger", "log"):
            top = self.folder / name
            for entry in sorted(os.scandir(top), key=lambda e: e.name) if top.is_dir() else []:
                old = entry.name.isdecimal() and entry.is_dir()
                if old and int(entry.name) != self.number:
                    shutil.rmtree(entry.path, ignore_errors=True)
                elif self.number and entry.is_file():
                    os.unlink(entry.path)
