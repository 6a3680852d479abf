"""The effects that the watcher reports."""

from __future__ import annotations

import os
from enum import Enum
from typing import NamedTuple


class Kind(Enum):
    """If a line has several effects, the one that comes first here describes it best."""

    DATASET = "read the folder of a dataset"
    DATABASE = "used a database"
    NETWORK = "used the network"
    PROGRAM = "ran another program"
    SIGNAL = "sent a signal"
    READ = "read a file"
    RANDOM = "used randomness"
    CLOCK = "read a clock"
    WRITE = "changed a file"
    FOLDER = "made a folder"
    LOOKUP = "looked at a file"
    LOAD = "read the machine's current state"
    MACHINE = "read a value that differs between machines"
    PROCESS = "read a value that differs between attempts"
    TIMER = "read a clock for durations"
    SLEEP = "called time.sleep()"
    SEED = "seeded a global random generator"
    SEEDED_DRAW = "drew from a global random generator"
    TMPDIR = "asked for the temporary folder"
    ATTEMPT_VARIABLE = "read an attempt's environment variable"
    VARIABLE = "read an environment variable"
    SETTINGS = "looked for variables in a .env file"
    OWN_DATABASE = "used the project's SQLite file"
    #: Such as resolving a path, or opening a descriptor.
    FILE_SYSTEM = "used the file system"
    THREAD = "started a thread"
    COMPILED = "called compiled code"


class Place(NamedTuple):
    file: str
    line: int


class Effect(NamedTuple):
    kind: Kind
    #: Completes a sentence that begins with "it", such as "read the file /data/a.csv".
    what: str
    #: The file or folder that was read or looked at, if any.
    path: str = ""
    #: The innermost line of the user's code, if it is known.
    place: Place | None = None
    #: The line at the top level of the user's module that was running, if any.
    statement: Place | None = None

    @classmethod
    def of(cls, kind: Kind) -> Effect:
        return cls(kind, kind.value)

    def __str__(self) -> str:
        if self.place is None:
            return self.what
        return f"{self.what} at {os.path.basename(self.place.file)}:{self.place.line}"
