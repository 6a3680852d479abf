"""The frames between a server and its work process. Nobody else can reach their socket."""

from __future__ import annotations

import struct
from enum import IntEnum

#: A frame's kind, and the length of what follows.
HEADER = struct.Struct("!BQ")


class Kind(IntEnum):
    #: A pickled function with its arguments.
    REQUEST = 0
    #: The bytes that it has returned.
    RESULT = 1
    #: The pickled GrampusError that it has raised.
    ERROR = 2
