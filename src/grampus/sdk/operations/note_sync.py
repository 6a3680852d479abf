"""Requests that keep a folder on a disk and the notes equal. See `Client().notes.sync`."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Sequence
from typing import BinaryIO
from urllib.parse import quote

import msgspec

from grampus.domain.copy_status import CopyReport
from grampus.domain.note_path import FILE_LIMIT, describe_too_large
from grampus.domain.note_sync import Edit, EditResult, FolderChanges
from grampus.errors import (
    ProtocolError,
    ServerUnreachable,
    TooLarge,
)
from grampus.http_client.connections import ExchangeFailed, StreamedResponse
from grampus.http_client.file_body import FileBody, storing_time
from grampus.http_client.transport import DOWNLOAD_TIMEOUT_S, Transport
from grampus.sdk.http.documents import API, Documents

SYNC = "/note-sync"
#: Seconds that busy servers may need to store or read the files of one request.
_BATCH_TIME_S = 30


class _Results(msgspec.Struct):
    items: list[EditResult]


class _Urls(msgspec.Struct):
    items: list[str]


class NoteSync:
    """The notes for a program that mirrors them. Each method can be repeated.
    The limits are in `domain.note_sync`."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._api = Documents(transport)

    def changes(self, folder: str, cursor: str = "") -> FolderChanges:
        """Returns what has changed below a folder since the answer that had this cursor, or
        everything. It includes every save that was answered before."""
        return self._api.get(f"{SYNC}/changes", FolderChanges, {"folder": folder, "cursor": cursor})

    def change(
        self, edits: Sequence[Edit], *, author: str, by_run: bool = False
    ) -> list[EditResult]:
        """Applies edits in order, and returns a result for each. Upload their files first.

        `by_run`: also replace what runs have saved meanwhile."""
        body, headers = {"items": edits, "by_run": by_run}, {"Grampus-Author": quote(author)}
        return self._api.post(
            f"{SYNC}/changes", _Results, body, headers=headers, work=_BATCH_TIME_S
        ).items

    def fetch(self, hashes: Sequence[str]) -> dict[str, bytes]:
        """Returns the bytes of several small notes by their hashes, without those that are not
        available now."""
        response = self._transport.request(
            "POST", f"{API}{SYNC}/fetch", body={"hashes": list(hashes)}, work=_BATCH_TIME_S
        )
        try:
            found = msgspec.msgpack.decode(response.content, type=dict[str, bytes])
        except msgspec.DecodeError as error:
            raise ProtocolError(f"the response with files cannot be read: {error}") from error
        return {hash: data for hash, data in found.items() if _hash(data) == hash}

    def download(
        self, hash: str, out: BinaryIO, on_progress: Callable[[int], None] | None = None
    ) -> None:
        """Writes the bytes of a note to `out`. Raises NotFound and ServerUnreachable.

        `on_progress` is called with the number of bytes so far."""
        address, size = f"{API}{SYNC}/files/{hash}", 0
        with self._transport.stream(address, read_timeout=DOWNLOAD_TIMEOUT_S) as body:
            for piece in checked_pieces(body, hash):
                out.write(piece)
                size += len(piece)
                if on_progress is not None:
                    on_progress(size)

    def upload(self, file: BinaryIO) -> tuple[str, int]:
        """Uploads a seekable file unless the servers have it. Returns its hash and size.

        Raises TooLarge, Refused if there is no room, and InvalidInput if the file changes."""
        body, digest = FileBody(file), hashlib.sha256()
        if len(body) > FILE_LIMIT:
            raise TooLarge(describe_too_large("the file"))
        for piece in body:
            digest.update(piece)
        address, work = f"{API}{SYNC}/files/{digest.hexdigest()}", storing_time(len(body))
        found = self._transport.request("HEAD", address, allow_missing=True, work=work)
        if not found.is_success:
            self._transport.request("PUT", address, content=body, work=work)
        return digest.hexdigest(), len(body)

    def upload_many(self, contents: Sequence[bytes]) -> list[str]:
        """Uploads several small files, and returns their hashes. Raises Refused if there is no
        room."""
        self._transport.request(
            "POST", f"{API}{SYNC}/files", content=msgspec.msgpack.encode(list(contents)),
            headers={"Content-Type": "application/msgpack"}, work=_BATCH_TIME_S, is_write=False,
        )  # fmt: skip
        return [_hash(data) for data in contents]

    def report_copy(self, report: CopyReport) -> None:
        """Stores how many files of a person are only on one worker."""
        body = {"person": report.person, "worker": report.worker, "only_here": report.only_here}
        body["has_private"] = report.has_private
        self._transport.request("PUT", f"{API}{SYNC}/copies", body=body)

    def servers(self) -> list[str]:
        """Returns the URLs of the servers that are alive; none for a node without a cluster."""
        return self._api.get(f"{SYNC}/servers", _Urls).items


def checked_pieces(body: StreamedResponse, hash: str) -> Iterator[bytes]:
    """Yields the body of a download. Raises ServerUnreachable if it breaks off, and ProtocolError
    at its end if it has another hash."""
    digest = hashlib.sha256()
    try:
        for piece in body.iter_bytes():
            digest.update(piece)
            yield piece
    except ExchangeFailed as error:
        raise ServerUnreachable(f"the download was interrupted: {error}") from error
    if digest.hexdigest() != hash:
        raise ProtocolError(f"the server sent content that does not match the hash {hash}")


def _hash(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()
