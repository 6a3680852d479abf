"""Takes files out of your folder for the time of an attempt, and brings them back.

They wait beside the folder, under their own paths. If the process is killed, the next local run
brings them back. Nothing is overwritten: what is in the way moves to a folder that stays.
"""

from __future__ import annotations

import json
import os
import shutil
import sys
import tempfile
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property
from pathlib import Path

from grampus.datasets.named_folders import is_folder, move, remove_empty_parents
from grampus.errors import UsageError
from grampus.sdk.checkout.local_output import RECORDS
from grampus.system.portable import IS_WINDOWS, lock_file

#: How long an attempt waits for another local run that uses the folder, and how often it looks.
_WAIT_S, _LOOKS_PER_S = 600, 20


class SetAside:
    def __init__(self, folder: Path) -> None:
        self.folder = folder = folder.resolve()
        self.place = folder.with_name(f".{folder.name}.set-aside")
        self.files, self._list = self.place / "files", self.place / "paths.json"
        self._temporary = self.place / "temporary.json"
        self._records = folder.parent / RECORDS

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Has the folder to itself, with all of its files in it."""
        self._records.mkdir(parents=True, exist_ok=True)
        (self._records / ".gitignore").write_text("*\n")
        with (self._records / f"{self.folder.name}.lock").open("w") as lock:
            if not IS_WINDOWS:
                self._wait_for(lock.fileno())
            self.bring_back()
            yield

    def _wait_for(self, lock: int) -> None:
        for look in range(_WAIT_S * _LOOKS_PER_S):
            with suppress(BlockingIOError):
                lock_file(lock, is_shared=False)
                return
            if look == _LOOKS_PER_S:
                print(f"grampus: waiting for another local run in {self.folder}", file=sys.stderr)
            threading.Event().wait(1 / _LOOKS_PER_S)  # Tests often replace `time.sleep`.
        raise UsageError(f"another local run is using {self.folder}: try again when it has ended")

    def take(self, paths: Sequence[str], temporary: Sequence[str] = ()) -> None:
        """`temporary` has the copies that you put there meanwhile. `bring_back` deletes them."""
        self.files.mkdir(parents=True, exist_ok=True)
        with self._list.with_suffix(".new").open("w") as file:
            json.dump(paths, file)
            file.flush()
            os.fsync(file.fileno())
        os.replace(file.name, self._list)
        try:
            for path in paths:
                move(self.folder, self.files, path)
        except OSError as error:
            raise UsageError(
                f"local() can't hide {error.filename} from the task: {error.strerror}. Use a copy"
                " of the dataset in a folder that you can change"
            ) from None
        if temporary:
            self._temporary.write_text(json.dumps(temporary))

    def bring_back(self) -> None:
        with suppress(FileNotFoundError, ValueError):  # Without a whole list, nothing was copied.
            for path in json.loads(self._temporary.read_text()):
                if os.path.lexists(self.folder / path):
                    delete(self.folder, path)
        self._temporary.unlink(missing_ok=True)
        for path in json.loads(self._list.read_text()) if self._list.exists() else ():
            if os.path.lexists(self.files / path):
                if os.path.lexists(self.folder / path):
                    self.keep(self.folder, path)
                move(self.files, self.folder, path)
        self._list.unlink(missing_ok=True)
        for parent, _, _ in os.walk(self.place, topdown=False):
            with suppress(OSError):
                os.rmdir(parent)

    def keep(self, source: Path, path: str) -> None:
        """Removes something from `source` that you may still want."""
        move(source, self._kept, path)

    @cached_property
    def _kept(self) -> Path:
        kept = tempfile.mkdtemp(prefix=f"{self.folder.name}.replaced-", dir=self._records)
        print(f"grampus: what local() removed from {self.folder} is in {kept}", file=sys.stderr)
        return Path(kept)


def copy(source: Path, target: Path, path: str) -> None:
    (target / path).parent.mkdir(parents=True, exist_ok=True)
    if is_folder(source / path):
        shutil.copytree(source / path, target / path, symlinks=True)
    else:
        shutil.copy2(source / path, target / path, follow_symlinks=False)


def delete(source: Path, path: str) -> None:
    if is_folder(source / path):
        shutil.rmtree(source / path)
    else:
        (source / path).unlink()
    remove_empty_parents(source, path)
