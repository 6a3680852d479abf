"""Keeps the logins of `grampus login` in `<state>/logins.json`, which only its owner can read.

Rule: a login is sent only to the addresses for which it was made.
"""

from __future__ import annotations

import hashlib
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path

import msgspec
from msgspec import Struct

from grampus.errors import FolderError
from grampus.system.portable import is_own_file

FILE = "logins.json"


class SavedLogin(Struct, frozen=True):
    #: The servers of one cluster, as the user wrote them.
    urls: tuple[str, ...]
    user: str
    token: str
    #: File with the certificate authority of the servers; "" for those of the system.
    ca: str = ""
    #: The `fingerprint` of the node of this user that ran at these addresses, or "". A login isn't
    #: sent to another node that is started there later.
    node: str = ""

    def __repr__(self) -> str:
        return f"SavedLogin(urls={self.urls!r}, user={self.user!r})"


def fingerprint(node_token: str) -> str:
    return hashlib.sha256(node_token.encode()).hexdigest()[:16]


def read_logins(state: Path) -> list[SavedLogin]:
    """Returns the logins, newest first. There are none if the file is damaged, or if another user
    may have written it."""
    try:
        with (state / FILE).open("rb") as file:
            if not is_own_file(file.fileno(), 0o022):
                return []
            return msgspec.json.decode(file.read(), type=list[SavedLogin])
    except (OSError, ValueError, msgspec.DecodeError):
        return []


def write_logins(state: Path, logins: Sequence[SavedLogin]) -> None:
    """Replaces all logins. Raises FolderError."""
    try:
        state.mkdir(parents=True, exist_ok=True, mode=0o700)
        descriptor, path = tempfile.mkstemp(dir=state, prefix=f".{FILE}.")
        with os.fdopen(descriptor, "wb") as file:
            file.write(msgspec.json.encode(logins))
        os.replace(path, state / FILE)
    except OSError as error:
        raise FolderError(
            f"logins cannot be saved in {state}: {error.strerror}. Choose another folder with"
            " GRAMPUS_STATE"
        ) from error
