"""The frames between a server and its work process. Nobody else can reach their socket."""

from __future__ import annotations

import io
import pickle
import struct
import sys
from enum import IntEnum
from typing import Any

from grampus.domain.definition.version import DEFINITIONS_VERSION

#: The newest apply version names a release. A later release's process may get a server's frames, so
#: its arguments, `HEADER` and `Kind.ERROR` have to stay as they are.
RELEASE = str(DEFINITIONS_VERSION)
#: A frame's kind, and the length of what follows.
HEADER = struct.Struct("!BQ")


class Kind(IntEnum):
    #: A pickled function with its arguments.
    REQUEST = 0
    #: The bytes that it has returned.
    RESULT = 1
    #: The pickled GrampusError that it has raised.
    ERROR = 2
    #: What the function asks of the server meanwhile. The server responds with a RESULT.
    QUESTION = 3


def send(kind: Kind, data: bytes) -> None:
    """Called in the work process, whose stdin is the socket."""
    with open(0, "wb", closefd=False) as server:
        server.write(HEADER.pack(kind, len(data)))
        server.write(data)


def receive() -> bytes:
    """Called in the work process. Raises ConnectionError when the server has closed the socket."""
    if not (header := sys.stdin.buffer.read(HEADER.size)):
        raise ConnectionError
    return sys.stdin.buffer.read(HEADER.unpack(header)[1])


def ask_server(question: bytes) -> bytes:
    """Returns what `serve` of `WorkProcesses.run` responds."""
    send(Kind.QUESTION, question)
    return receive()


def dumps(value: object) -> bytes:
    """Like `pickle.dumps`, but errors keep their fields, whatever their constructors take."""
    _Pickler(file := io.BytesIO()).dump(value)
    return file.getvalue()


class _Pickler(pickle.Pickler):
    def reducer_override(self, value: object) -> Any:
        if isinstance(value, Exception):
            return _new_error, (type(value), value.args), vars(value)
        return NotImplemented


def _new_error(kind: type[Exception], args: tuple[object, ...]) -> Exception:
    return kind.__new__(kind, *args)
