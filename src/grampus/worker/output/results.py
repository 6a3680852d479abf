"""Reads the output of an ended attempt: its result, or why it failed.

All methods block. A result of at most `INLINE_LIMIT` bytes is sent within the report; a larger one
becomes a blob.
"""

from __future__ import annotations

import io
import os
import signal
from collections.abc import Callable, Collection
from pathlib import Path
from typing import BinaryIO

from grampus.domain.run import INLINE_LIMIT, Value
from grampus.domain.scalars.terminal_text import without_colours
from grampus.domain.values.hash_lists import pack_hashes
from grampus.storage.blob_store import LocalBlobStore
from grampus.system.disk_space import FULL_DISK
from grampus.tasks.results.output import (
    ERROR_LIMIT,
    MalformedOutput,
    ReportedError,
    TaskOutput,
    has_returned,
    read_output,
    read_partial,
    without_references,
)
from grampus.worker.core.attempt import describe_exit
from grampus.worker.core.inputs import ResultRead
from grampus.worker.output.failure_reason import MAX_LENGTH, LogEnd, find_reason
from grampus.worker.output.logs import AttemptLogs
from grampus.worker.output.split_results import ResultSplitter
from grampus.worker.process.warden_messages import Ended

#: The output of a shell task is at most this many times as long in JSON, where a control character
#: takes six bytes.
_MAX_JSON_GROWTH = 6
#: How many bytes at the end of each stream are searched for the reason of a failure.
_TAIL_BYTES = 8192
#: The same for stderr with a stack of Java, a crash of Python or the footer of torchrun, whose
#: error is above hundreds of lines.
_STACK_BYTES = 128 * 1024
_STACK_SIGNS = (
    "\n\tat ",
    "\nExtension modules: ",
    "(most recent call first):\n",
    "\n  error_file: ",
)


class Results:
    """Reads results from the folder `attempts` of the worker."""

    def __init__(self, attempts: Path, logs: AttemptLogs, blobs: LocalBlobStore) -> None:
        #: A string, because operations on `Path` take several times as long as the system calls.
        self._attempts = str(attempts)
        self._logs = logs
        self._blobs = blobs

    def is_small(self, stem: str, ended: Ended, shell: bool) -> bool:
        """Returns True if the output may be read on the event loop, because it certainly becomes no
        blob. Storing a blob waits for the disk."""
        has_lines = shell or ended.cause != "exit" or ended.exit != 0
        limit = INLINE_LIMIT // _MAX_JSON_GROWTH if has_lines else INLINE_LIMIT
        if ended.small is not None:
            return len(ended.small) <= limit
        try:
            return not ended.output or os.stat(self._path(stem)).st_size <= limit
        except OSError:
            return True  # `read` reports the error.

    def splitter(self, stem: str, inputs: Collection[str], scratch: str) -> ResultSplitter:
        return ResultSplitter(self._path(stem), self._blobs, inputs, scratch)

    def read(
        self,
        stem: str,
        ended: Ended,
        shell: bool,
        *,
        may_repeat: bool = False,
        splitter: ResultSplitter | None = None,
    ) -> ResultRead:
        """Returns the result of an ended attempt. `shell` is True if a shell command has written
        the output file, False for the runner. With `may_repeat`, raises OSError if the disk has no
        room for a blob; without it, the attempt has failed then."""
        try:
            found = self._find(stem, ended, shell, splitter) if ended.output else None
            if ended.exit != 0:
                return self._failed(stem, ended, found)
            if isinstance(found, ReportedError):
                return ResultRead(ended.n, None, found.error, found.exception, broken=True)
            if splitter is not None and (value := splitter.store()):
                return ResultRead(ended.n, value, columns=pack_hashes(splitter.needs))
            value = self._value(stem, ended, found) if found is not None else None
        except (MalformedOutput, OSError) as error:
            if may_repeat and isinstance(error, OSError) and error.errno in FULL_DISK:
                raise
            if ended.exit != 0:
                return self._failed(stem, ended, None)
            # If the warden could not keep the file, its reason is the better one.
            is_lost = isinstance(error, OSError) and ended.error
            return ResultRead(ended.n, None, ended.error if is_lost else str(error), broken=True)
        return ResultRead(ended.n, value)

    def read_partial(
        self, stem: str, ended: Ended, may_keep: Callable[[bytes], bool] = bool
    ) -> Value | None:
        """Returns what an attempt that did not succeed had written to its output file, or None.
        `may_keep` is asked about the JSON of each field."""
        try:
            with self._open(stem, ended) as file:
                found = read_partial(file, may_keep)
            return None if found is None else self._value(stem, ended, found)
        except (MalformedOutput, OSError):
            return None  # The failure of the attempt has to be reported in any case.

    def has_returned(self, stem: str, ended: Ended) -> bool:
        """Returns True if the function of an attempt had returned before its process ended."""
        try:
            with self._open(stem, ended) as file:
                return has_returned(file)
        except OSError:
            return False

    def remove_file(self, stem: str, hash: str) -> None:
        """Deletes an output file that has become the blob `hash`, once it has been reported."""
        self._blobs.remove_source(self._path(stem), hash)

    def remove_columns(self, linked: dict[str, str]) -> None:
        """The same for `ResultSplitter.linked`."""
        for path, hash in linked.items():
            self._blobs.remove_source(path, hash)

    def detach_file(self, stem: str) -> int:
        """Deletes an output file, and returns a descriptor that still holds its content."""
        with open(self._path(stem), "rb") as file:
            os.unlink(self._path(stem))
            return os.dup(file.fileno())

    def _path(self, stem: str) -> str:
        return f"{self._attempts}/{stem}.output"

    def _find(
        self, stem: str, ended: Ended, shell: bool, splitter: ResultSplitter | None
    ) -> TaskOutput | ReportedError | None:
        if splitter is not None and splitter.is_draft:
            with splitter.open() as result:
                return read_output(result.as_file(), shell)
        with self._open(stem, ended) as file:
            return read_output(file, shell)

    def _open(self, stem: str, ended: Ended) -> BinaryIO:
        if ended.small is not None:
            return io.BytesIO(ended.small)
        return open(self._path(stem), "rb")

    def _failed(self, stem: str, ended: Ended, found: object) -> ResultRead:
        error = describe_exit(ended.exit)
        if not isinstance(found, ReportedError):
            if ended.exit in (-signal.SIGKILL, -signal.SIGTERM):
                return ResultRead(ended.n, None, error)  # It came from outside, unlike the log.
            return ResultRead(ended.n, None, self._with_reason(stem, error))
        executed = found.notebook
        notebook = None if executed is None else self._value(stem, ended, executed)
        # By its length, masking recognizes a text that was cut, perhaps within a secret.
        text = without_colours(found.error) if len(found.error) < ERROR_LIMIT else found.error
        if text == error:  # As after `sys.exit(pytest.main())`.
            text = self._with_reason(stem, error)
        elif "CalledProcessError" in found.exception and len(text) < ERROR_LIMIT - MAX_LENGTH - 2:
            text = self._with_reason(stem, text.removesuffix("."), has_traceback=True)
        return ResultRead(ended.n, notebook, text, found.exception)

    def _with_reason(self, stem: str, error: str, *, has_traceback: bool = False) -> str:
        """Returns `error`, followed by what the log says. `has_traceback`: stderr ends with the
        traceback of `error`, which adds nothing."""
        stdout, stderr = (self._logs.tail(stem, name, _TAIL_BYTES) for name in ("stdout", "stderr"))
        if any(sign in stderr.text for sign in _STACK_SIGNS):
            stderr = self._logs.tail(stem, "stderr", _STACK_BYTES)
        if has_traceback:
            before, header, _ = stderr.text.rpartition("Traceback (most recent call last):\n")
            stderr = LogEnd(before if header else "")
        reason = find_reason(stdout, stderr)
        return f"{error}: {reason}" if reason else error

    def _value(self, stem: str, ended: Ended, found: TaskOutput) -> Value:
        value = self._store(stem, ended, found)
        if found.data is None and ended.small is None and stem in self._logs.teams:
            # Another task of the team may have changed the file since it was checked.
            hash = value.blob
            with (
                self._blobs.open_unchecked(hash) if hash else io.BytesIO(value.data or b"") as kept
            ):
                without_references(kept, TaskOutput(value.encoding, value.size))
        return value

    def _store(self, stem: str, ended: Ended, found: TaskOutput) -> Value:
        if found.data is not None and found.size <= INLINE_LIMIT:
            return Value(found.encoding, found.data, None, found.size)
        if found.data is not None:
            return Value(
                found.encoding, None, self._blobs.put_file(io.BytesIO(found.data), 0), found.size
            )
        with self._open(stem, ended) as file:
            file.seek(found.offset)
            if found.size <= INLINE_LIMIT:
                return Value(found.encoding, file.read(found.size), None, found.size)
            # Another task of a team could still write to the file, and so to the shared store.
            if found.offset == 0 and stem not in self._logs.teams:
                hash = self._blobs.adopt(self._path(stem))
            else:
                hash = self._blobs.put_file(file, found.offset)
            return Value(found.encoding, None, hash, found.size)
