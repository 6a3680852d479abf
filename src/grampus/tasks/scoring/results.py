"""Keeps track, in the folder of the results, of the pieces that are done and of the task that
scores each piece.

All state is in files on the disk that the workers share. Beside the results, the folder `.grampus`
has a record for each of them, and for each run the claims of its tasks. Other programs ignore names
that begin with a dot.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import TypeVar

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus.tasks.failure import TaskFailure

FOLDER = ".grampus"
#: Claims and unfinished files of a run are deleted after this many seconds without a change.
OLD_S = 24 * 3600


class Record(Struct, frozen=True):
    """Describes a result that is complete."""

    #: See `Piece.key`.
    key: str
    #: The scored file, or the folder of `members`. See `Sources.name`.
    source: str
    rows: int
    #: Size of the result in bytes.
    size: int
    #: The run that has written it.
    run: str
    #: See `Sources.stamp`. Records of earlier releases have none.
    stamp: str = ""
    #: The files that are its rows.
    members: tuple[str, ...] = ()


def record_path(folder: str, result: str) -> str:
    """`result` is relative to `folder`, which has all results."""
    return os.path.join(folder, FOLDER, "done", f"{result}.json")


def describe_clash(result: str, source: str) -> str:
    return (
        f"{result} has the results of {source}, which this run would replace. Give each source its"
        " own folder for results, as in `scored/monday`, or delete that file first"
    )


T = TypeVar("T")
_RECORDS = msgspec.json.Decoder(Record)


class Results:
    """The folder of the results, as one task uses it."""

    def __init__(self, folder: str, run: str, task: str, now: int) -> None:
        """`run`, `task`: the run and the task that write results. `now`: wall time in ms. Raises
        TaskFailure if the folder cannot be written to."""
        self.folder = os.path.abspath(folder)
        self._run, self._task = run, task
        self._records = os.path.join(self.folder, FOLDER, "done")
        self._own = os.path.join(self.folder, FOLDER, "runs", run)
        try:
            os.makedirs(self._records, exist_ok=True)
            os.makedirs(self._own, exist_ok=True)
        except OSError as error:
            raise TaskFailure(f"{folder} cannot be written to: {error.strerror}") from None
        self._delete_old(now / 1000 - OLD_S)
        #: What `read_all` has found, also for results that were deleted.
        self._seen: dict[str, Record] = {}

    def read_all(self) -> dict[str, Record]:
        """Returns the records of the results that exist."""
        for base, _, names in os.walk(self._records):
            for name in (each for each in names if each.endswith(".json")):
                path = os.path.join(base, name.removesuffix(".json"))
                result = os.path.relpath(path, self._records)
                if (record := self._read(result)) is not None:
                    self._seen[result] = record
        return {
            result: record
            for result, record in self._seen.items()
            if os.path.exists(os.path.join(self.folder, result))
        }

    def is_foreign(self, result: str) -> bool:
        """Returns True if a file that no run has written is in the way of a result. A record is
        written before its file, so the order of the checks allows for other tasks."""
        exists = os.path.lexists(os.path.join(self.folder, result))
        return exists and not os.path.exists(self._record(result))

    def find(self, result: str, key: str, stamp: Callable[[], str]) -> Record | None:
        """Returns the record of a result, or None if the result is not complete or not valid."""
        record = self._read(result)
        if record is None or record.key != key:
            return None
        try:
            size = os.stat(os.path.join(self.folder, result)).st_size
        except OSError:
            return None
        return record if size == record.size and record.stamp == stamp() else None

    def claim(self, key: str, fallback: bool) -> bool:
        """Claims a piece for this task. Returns True if this task has to score it: no other task of
        the run has claimed it before.

        A claim is a symbolic link, which appears together with the name of its owner, so that a
        later attempt of the same task recognizes it. Returns `fallback` if the disk does not
        support links."""
        path = os.path.join(self._own, key)
        try:
            os.symlink(self._task, path)
        except FileExistsError:
            with contextlib.suppress(OSError):
                return os.readlink(path) == self._task
            return False
        except OSError:
            return fallback
        return True

    def remember(self, name: str, make: Callable[[], object], kind: type[T]) -> T:
        """Returns the result of `make`. If another task of this run has called it for `name`,
        returns that result from a file."""
        path = os.path.join(self._own, name)
        try:
            with open(path, "rb") as file:
                return msgspec.json.decode(file.read(), type=kind)
        except (OSError, msgspec.DecodeError):
            made = make()
        # If all pieces are done, another task may have deleted the folder meanwhile.
        with contextlib.suppress(OSError):
            _write(path, msgspec.json.encode(made))
        return msgspec.convert(made, kind)

    @contextmanager
    def writing(
        self, result: str, key: str, source: str, stamp: str = "", members: Sequence[str] = ()
    ) -> Iterator[Writing]:
        """Yields a temporary file for a result. When the block ends without an exception, the file
        is synced and renamed, and then the record is written."""
        path = os.path.join(self.folder, result)
        aside = os.path.join(self._own, f"{key[:16]}.{os.getpid()}.{os.urandom(4).hex()}")
        written = Writing(aside)
        try:
            yield written
            with open(aside, "rb") as file:
                os.fsync(file.fileno())
            size = os.stat(aside).st_size
            os.makedirs(os.path.dirname(path), exist_ok=True)
            record = Record(key, source, written.rows, size, self._run, stamp, tuple(members))
            self._reserve(result, replace(record, key=""))
            os.replace(aside, path)
            _write(self._record(result), msgspec.json.encode(record))
        finally:
            with contextlib.suppress(OSError):
                os.unlink(aside)

    def _reserve(self, result: str, record: Record) -> None:
        """Refuses the result if a run with another source has taken its name meanwhile."""
        path = self._record(result)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        try:
            with open(path, "xb") as file:
                file.write(msgspec.json.encode(record))
        except FileExistsError:
            other = self._read(result)
            if other and other.source != record.source and other != self._seen.get(result):
                raise TaskFailure(
                    describe_clash(os.path.join(self.folder, result), other.source)
                ) from None

    def delete(self, result: str) -> None:
        for path in (os.path.join(self.folder, result), self._record(result)):
            with contextlib.suppress(FileNotFoundError):  # Another task was first.
                os.unlink(path)

    def finish(self) -> None:
        """Deletes the claims of the run. Call it when all pieces are done."""
        shutil.rmtree(self._own, ignore_errors=True)

    def _record(self, result: str) -> str:
        return record_path(self.folder, result)

    def _read(self, result: str) -> Record | None:
        try:
            with open(self._record(result), "rb") as file:
                return _RECORDS.decode(file.read())
        except (OSError, msgspec.DecodeError):
            return None

    def _delete_old(self, before: float) -> None:
        """Deletes the claims and unfinished files of other runs without a change since `before`, in
        seconds since 1970."""
        with contextlib.suppress(OSError), os.scandir(os.path.dirname(self._own)) as runs:
            for run in runs:
                if run.name != self._run and run.stat().st_mtime < before:
                    shutil.rmtree(run.path, ignore_errors=True)


def _write(path: str, data: bytes) -> None:
    """Writes a file atomically: other tasks see all of its content, or no file."""
    aside = f"{path}.{os.urandom(4).hex()}"
    with open(aside, "wb") as file:
        file.write(data)
    os.replace(aside, path)


class Writing:
    """A result that is being written."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.rows = 0
