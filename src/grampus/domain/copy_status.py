"""What a working copy tells people about its files. Paths are those of notes, and times are ms
since 1970."""

from __future__ import annotations

from msgspec import Struct

#: Prefix of the keys with a `CopyReport`. The rest of a key is PERSON/WORKER.
COPY_KEYS = b"/grampus/copies/"
#: Variables of attempts with the worker's folder for working copies, and with its name.
COPIES_VARIABLE, WORKER_VARIABLE = "GRAMPUS_COPIES", "GRAMPUS_WORKER"
#: Maximum length of each list in a `CopyStatus`.
MAX_LISTED = 100
#: Name of the folder with the copies, in the folder of a worker.
COPIES_FOLDER = "working-copies"
#: File in the private folder of a copy, with the name of the worker in the key of the copy.
WORKER_FILE = "worker"


class KeptFile(Struct, frozen=True):
    """A file or folder that is on one side only."""

    path: str
    #: A phrase for people, such as "it is open for writing".
    reason: str
    #: Number of files, if the path is a folder.
    files: int = 1


class Conflict(Struct, frozen=True):
    """A file that was changed on both sides. The note has kept the name."""

    path: str
    #: The conflict file, which has the version of the copy.
    file: str
    at: int


class Replaced(Struct, frozen=True):
    """A version that a person saved, and that a program has overwritten."""

    path: str
    version: int
    author: str


class Download(Struct, frozen=True):
    """What is left of a download."""

    files: int
    size: int


class Question(Struct, frozen=True):
    """Many files are gone from the disk. Their notes stay until the person has decided."""

    folder: str
    files: int


class CopyStatus(Struct, frozen=True, kw_only=True):
    """The state of a working copy, for the status bar."""

    worker: str = ""
    #: Why there is no copy, or "" if there is one.
    off: str = ""
    #: Files that are only on this worker, and their number, which includes those not listed.
    kept: list[KeptFile] = []
    kept_count: int = 0
    #: Notes that could not be fetched.
    missing: list[KeptFile] = []
    #: Since when the copy cannot exchange changes with the servers, and why.
    unsaved_since: int | None = None
    problem: str = ""
    conflicts: list[Conflict] = []
    replaced: list[Replaced] = []
    download: Download | None = None
    question: Question | None = None
    #: Folders with a `.git`.
    repositories: list[str] = []
    #: Grows whenever this copy has saved or deleted notes.
    changes: int = 0


class CopyReport(Struct, frozen=True):
    """The value of a key below COPY_KEYS."""

    person: str
    worker: str
    #: Number of files that are only on this worker.
    only_here: int
    at: int
    #: True if it has work that is never synced, such as a `.git` or ignored files.
    has_private: bool = False

    @property
    def has_own_files(self) -> bool:
        return self.only_here > 0 or self.has_private


def copy_key(person: str, worker: str) -> bytes:
    return COPY_KEYS + f"{person}/{worker}".encode()
