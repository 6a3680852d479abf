"""Connects a working copy to the notes."""

from __future__ import annotations

import threading
import weakref
from collections.abc import Callable, Sequence
from typing import Any, BinaryIO, Protocol

from grampus.domain.copy_status import CopyReport
from grampus.domain.note_sync import Edit, EditResult, FolderChanges
from grampus.http_client.attempt_client import AttemptClient, attempt_addresses


class NoteStore(Protocol):
    """The requests of a copy. `sdk.operations.note_sync.NoteSync` implements and describes them."""

    def changes(self, folder: str, cursor: str = "") -> FolderChanges: ...
    def fetch(self, hashes: Sequence[str]) -> dict[str, bytes]: ...
    def download(
        self, hash: str, out: BinaryIO, on_progress: Callable[[int], None] | None = None
    ) -> None: ...
    def upload(self, file: BinaryIO) -> tuple[str, int]: ...
    def upload_many(self, contents: Sequence[bytes]) -> list[str]: ...
    def change(
        self, edits: Sequence[Edit], *, author: str, by_run: bool = False
    ) -> list[EditResult]: ...
    def report_copy(self, report: CopyReport) -> None: ...


class PerThread(threading.local):
    """A `NoteStore` that gives each thread a client of its own."""

    def __init__(self, connect: Callable[[], NoteStore | None]) -> None:
        self._store = connect()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)


def attempt_store() -> NoteStore | None:
    """Returns the notes as the running attempt may use them, or None if it has no credential."""
    # The SDK is a layer above this package, and only this function needs it.
    from grampus.sdk.operations.note_sync import NoteSync

    def connect() -> NoteStore:
        # A copy shows what is unsaved, and tries again by itself.
        transport = AttemptClient(waits=False)
        store = NoteSync(transport)
        weakref.finalize(store, transport.close)
        return store

    return PerThread(connect) if attempt_addresses() else None
