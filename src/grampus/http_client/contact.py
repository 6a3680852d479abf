"""The file in which a worker tells its attempts about its contact with the cluster.

It lists the servers that the leader named at the last registration. The worker holds a lock on it
while it is registered, so the file also tells the truth after the worker was killed.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, TextIO

from grampus.system.portable import lock_file

#: Gives attempts the path of the file.
CONTACT_VARIABLE = "GRAMPUS_CONTACT"


class Contact(NamedTuple):
    urls: Sequence[str] = ()
    #: True if the worker is known to be without a leader.
    is_lost: bool = False


def read_contact(path: str) -> Contact:
    """Workers of earlier releases have no such file, which gives an empty `Contact`."""
    with suppress(OSError), open(path, encoding="utf-8", errors="replace") as file:
        urls = file.read().split()
        try:
            lock_file(file.fileno(), is_shared=True)
        except BlockingIOError:
            return Contact(urls)
        return Contact(urls, is_lost=True)
    return Contact()


class ContactFile:
    """The worker's side of the file."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._locked: TextIO | None = None

    def on_registered(self, urls: Sequence[str]) -> None:
        self.on_lost()
        aside = self.path.with_suffix(".new")
        try:
            aside.write_text("\n".join(urls), encoding="utf-8")
            self._locked = aside.open()
            lock_file(self._locked.fileno(), is_shared=False)
            aside.replace(self.path)
        except OSError:
            # The disk may be full. The old file would make attempts wait without a limit.
            with suppress(OSError):
                self.path.unlink()

    def on_lost(self) -> None:
        if self._locked is not None:
            self._locked.close()
            self._locked = None
