"""Writes and reads the file `$GRAMPUS_OUTPUT`, by which an attempt returns its output to the
worker.

A shell task writes `key=value` lines or one JSON object. The runner writes one header line and a
body: `\\0grampus json`, `pickle` or `notebook`, or `\\0grampus error` with the reason of a failure.
What the task itself wrote before it failed follows the line with the reason. A failed notebook task
has `\\0grampus failed`, one line with the reason, and the executed notebook. A large pickle has no
header, unless it is a draft (`result_writer`). While a result is being encoded, the file has only
the beginning of a header. The worker decodes only the output of shell tasks, and unpickles nothing.
"""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any, BinaryIO, get_args

import msgspec
from msgspec import Struct

from grampus.domain.run import BLOB_LIMIT, IN_MEMORY_LIMIT, OUTPUT_NOT_KEPT, Encoding
from grampus.domain.scalars.size import describe_size
from grampus.domain.values.layout import MAPPED
from grampus.domain.values.references import REFERRING
from grampus.domain.values.trailer import read_trailer
from grampus.system.portable import BINARY
from grampus.tasks.failure import TaskFailure, as_utf8

#: Size limit of what a shell task writes, in bytes.
SHELL_LIMIT = 1024 * 1024
#: Size limit of the exception that a call leaves for its caller, and how that JSON begins. Masking
#: would drop the middle of a file above 64 MiB.
EXCEPTION_LIMIT, _EXCEPTION = 60 * 1024 * 1024, b'{"exception": "gA'
#: Length limit of an error, in characters.
ERROR_LIMIT = 4_000
_MAGIC = b"\0grampus "
#: The header line before an executed notebook.
NOTEBOOK_HEADER = _MAGIC + b"notebook\n"
_KEY = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]{0,127}\Z")
_HEADER_LIMIT = 32
#: The key by which an outline names a blob, in all spellings that JSON allows.
_BLOB_KEY = re.compile(rb'"(?:i|\\u0069)(?:n|\\u006[eE])"\s*:')
#: Maximum size of the reason of a failure, in bytes.
_ERROR_BYTES = 64 * 1024


class TaskOutput(Struct, frozen=True):
    """The output of a task. Its encoded bytes are in `data`, or in the file from `offset` on."""

    encoding: Encoding
    #: Number of the encoded bytes.
    size: int
    offset: int = 0
    data: bytes | None = None


class ReportedError(Struct, frozen=True):
    """The reason of a failure, as the runner has reported it."""

    error: str
    #: Names of the exception's class and its bases.
    exception: tuple[str, ...] = ()
    #: The notebook as far as it was executed.
    notebook: TaskOutput | None = None


class MalformedOutput(Exception):
    """The output file is invalid. The text says why, and in which line."""


def write_value(path: str, encoding: str, data: bytes) -> None:
    """Writes an encoded output. Called by the runner. Raises TaskFailure if it is too large."""
    check_size(len(data), _limit_of(encoding))
    _write(path, _MAGIC + encoding.encode() + b"\n", data)


def mark_returned(path: str) -> None:
    """Records that the task's function has returned, in case its result is never written."""
    with suppress(OSError), open(path, "ab", buffering=0, opener=_open_private) as file:
        if not file.tell():
            file.write(_MAGIC)


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def has_returned(file: BinaryIO) -> bool:
    """Returns True if the runner has written a result to this output file, or was about to."""
    head = file.read(_HEADER_LIMIT)
    is_failure = head.startswith((_MAGIC + b"error\n", _MAGIC + b"failed\n"))
    return head.startswith((_MAGIC, MAPPED)) and not is_failure


def check_size(size: int, limit: int = BLOB_LIMIT) -> None:
    """Raises TaskFailure if a result is too large."""
    if size > limit:
        raise TaskFailure(
            f"the result has {describe_size(size)}, more than {describe_size(limit)}; write it to"
            " a shared disk or a database and return where it is",
            (OUTPUT_NOT_KEPT,),
        )


def _limit_of(encoding: str) -> int:
    return IN_MEMORY_LIMIT if encoding == "notebook" else BLOB_LIMIT


def write_error(
    path: str, error: str, exception: tuple[str, ...], notebook: bytes | None = None
) -> None:
    """Writes the reason of a failure, and the notebook that was executed. Called by the runner."""
    names = [name[:200] for name in exception[:32]]
    body = {"error": as_utf8(error[:ERROR_LIMIT])[:ERROR_LIMIT], "exception": names}
    if notebook is None or len(notebook) > IN_MEMORY_LIMIT:
        _write(path, _MAGIC + b"error\n", json.dumps(body).encode(), _written_by_task(path))
    else:
        _write(path, _MAGIC + b"failed\n", json.dumps(body).encode(), b"\n", notebook)


def _written_by_task(path: str) -> bytes:
    """Returns what the code of the user has written to the output file, after a line break."""
    try:
        with open(path, "rb") as file:
            data = file.read(SHELL_LIMIT + 1)
            data += file.read(_partial_limit(data) - SHELL_LIMIT)
    except OSError:
        return b""
    return b"\n" + data if data and not data.startswith((_MAGIC, MAPPED)) else b""


def _partial_limit(start: bytes) -> int:
    return EXCEPTION_LIMIT if start.startswith(_EXCEPTION) else SHELL_LIMIT


def report_failure(reason: str, shown: str, exception: tuple[str, ...]) -> int:
    """Ends a process that is not the runner: writes `shown` to its log, and the reason to
    `$GRAMPUS_OUTPUT` if that is set. Returns the exit code."""
    sys.stderr.write(shown)
    sys.stderr.flush()
    if path := os.environ.get("GRAMPUS_OUTPUT"):
        write_error(path, reason, exception)
    return 1


def _write(path: str, *parts: bytes) -> None:
    # After a truncation, ext4 would wait for the disk at `close`. Any header covers a mere mark.
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | BINARY, 0o600)
    try:
        if os.fstat(fd).st_size > len(_MAGIC):
            os.ftruncate(fd, 0)
        left = memoryview(b"".join(parts))
        while left:
            left = left[os.write(fd, left) :]
    finally:
        os.close(fd)


def read_output(file: BinaryIO, shell: bool) -> TaskOutput | ReportedError | None:
    """Returns the output or the error that an attempt has written to its output file, or None if a
    shell task has written nothing.

    `shell`: the file is that of a shell task, which may write lines, but no header. Raises
    MalformedOutput if the file is invalid or too large.
    """
    size = file.seek(0, os.SEEK_END)
    file.seek(0)
    head = file.read(_HEADER_LIMIT)
    if head.startswith(MAPPED) and not shell and size <= BLOB_LIMIT:
        return without_references(file, TaskOutput("pickle", size))
    if not head.startswith(_MAGIC):
        if not shell:
            raise MalformedOutput(
                "the task has overwritten $GRAMPUS_OUTPUT, which holds its result"
            )
        if size > SHELL_LIMIT:
            raise MalformedOutput(
                f"$GRAMPUS_OUTPUT has {size:,} bytes; it may have {SHELL_LIMIT:,}"
            )
        return _shell(head + file.read())
    kind, newline, _ = head[len(_MAGIC) :].partition(b"\n")
    offset = len(_MAGIC) + len(kind) + len(newline)
    if kind == b"error" and newline:
        file.seek(offset)
        return _error(file.readline(_ERROR_BYTES))
    if kind == b"failed" and newline and not shell:
        file.seek(offset)
        reason = file.readline(_ERROR_BYTES)
        offset += len(reason)
        notebook = without_references(file, TaskOutput("notebook", size - offset, offset))
        return msgspec.structs.replace(_error(reason), notebook=notebook)
    encoding = next((each for each in get_args(Encoding) if each.encode() == kind), None)
    if shell or encoding is None or not newline:
        raise MalformedOutput("$GRAMPUS_OUTPUT starts with a header that only grampus may write")
    if size - offset > (limit := _limit_of(encoding)):
        raise MalformedOutput(f"the result has {size - offset:,} bytes, more than {limit:,}")
    return without_references(file, TaskOutput(encoding, size - offset, offset))


def without_references(file: BinaryIO, output: TaskOutput) -> TaskOutput:
    """Raises MalformedOutput if an output names other blobs. That would give the task access to any
    blob whose hash it knows."""
    file.seek(output.offset)
    refers = file.read(len(REFERRING)) == REFERRING
    if output.encoding == "pickle" and not refers:
        found, outline, _ = read_trailer(file, with_outline=True)
        refers = bool(found.references or found.needs or _BLOB_KEY.search(outline or b""))
    if refers:
        raise MalformedOutput("$GRAMPUS_OUTPUT has references that only grampus may write")
    return output


def _stopped_notebook(file: BinaryIO, may_keep: Callable[[bytes], bool]) -> TaskOutput | None:
    offset, data = file.tell(), file.read(IN_MEMORY_LIMIT)
    try:
        json.loads(data)
    except (ValueError, RecursionError):
        return None  # The attempt was killed while it wrote.
    return TaskOutput("notebook", len(data), offset) if may_keep(data) else None


def read_partial(file: BinaryIO, may_keep: Callable[[bytes], bool] = bool) -> TaskOutput | None:
    """Returns the object or the `key=value` lines that an attempt wrote before it failed, or None.
    For a notebook task, returns the notebook as far as it ran.

    The attempt may have been killed while it wrote, so invalid lines are left out, and also the
    fields for whose JSON `may_keep` returns False."""
    file.seek(0)
    header = file.readline(_HEADER_LIMIT)
    if header == _MAGIC + b"failed\n":
        file.readline(_ERROR_BYTES)
        return _stopped_notebook(file, may_keep)
    if header == _MAGIC + b"error\n":
        file.readline(_ERROR_BYTES)
    else:
        file.seek(0)
    data = file.read(SHELL_LIMIT + 1)
    if data.startswith((_MAGIC, MAPPED)):
        return None
    limit = _partial_limit(data)
    data += file.read(limit - SHELL_LIMIT)
    if len(data) > limit:
        data = data.rpartition(b"\n")[0]
    fields = _fields(data)
    if fields is None:
        lines = (_fields(line) or {} for line in data.split(b"\n") if b"=" in line)
        fields = {key: value for line in lines for key, value in line.items()}
    kept = {
        key: value for key, value in fields.items() if may_keep(json.dumps({key: value}).encode())
    }
    encoded = msgspec.json.encode(kept)
    return TaskOutput("json", len(encoded), data=encoded) if kept else None


def _fields(data: bytes) -> dict[str, Any] | None:
    """Returns the fields of the output of a shell task; None if it is invalid."""
    try:
        found = _shell(data)
    except MalformedOutput:
        return None
    return {} if found is None else msgspec.json.decode(found.data or b"", type=dict[str, Any])


def _error(body: bytes) -> ReportedError:
    try:
        # Only `json` accepts lone surrogates, which the runner of an older release may write.
        found = msgspec.convert(json.loads(body), ReportedError)
        return ReportedError(as_utf8(found.error), tuple(map(as_utf8, found.exception)))
    except (
        ValueError,
        RecursionError,
    ) as error:  # Also if it is not UTF-8, because a shell task has written it.
        raise MalformedOutput(f"the runner's error cannot be read: {error}") from None


def _shell(data: bytes) -> TaskOutput | None:
    """Returns the output of a shell task as JSON."""
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        shown = data.split(b"\n")[line - 1][:80].decode("utf-8", "surrogateescape")
        raise MalformedOutput(f"$GRAMPUS_OUTPUT, line {line}: not UTF-8: {shown!r}") from None
    if not text.strip():
        return None
    encoded = _object(text.strip()) if text.lstrip().startswith("{") else _lines(text)
    return TaskOutput("json", len(encoded), data=encoded)


def _object(text: str) -> bytes:
    """Returns the text of a JSON object, after checking it."""
    data = text.encode()
    try:
        json.loads(text, parse_constant=_no_constant, parse_int=str)
        msgspec.json.decode(data, type=dict[str, Any])
    except json.JSONDecodeError as error:
        raise MalformedOutput(
            f"$GRAMPUS_OUTPUT, line {error.lineno}: not one JSON object: {error.msg}"
        ) from None
    except (ValueError, RecursionError) as error:
        raise MalformedOutput(f"$GRAMPUS_OUTPUT is not one JSON object: {error}") from None
    return data


def _no_constant(name: str) -> None:
    raise ValueError(f"{name} is not JSON")


def _lines(text: str) -> bytes:
    """Returns `key=value` lines as a JSON object."""
    values: dict[str, str] = {}
    for number, line in enumerate(text.split("\n"), 1):
        if not line.strip():
            continue
        key, equals, value = line.rstrip("\r").partition("=")
        if not equals or not _KEY.match(key.strip()):
            raise MalformedOutput(
                f"$GRAMPUS_OUTPUT, line {number}: {line[:80]!r} is not a key=value line, nor is"
                " the file one JSON object"
            )
        values[key.strip()] = value
    return json.dumps(values, ensure_ascii=False, separators=(",", ":")).encode()
