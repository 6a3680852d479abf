"""Reads a note piece by piece. See `Client().notes.open`."""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import unquote

from grampus.errors import ProtocolError
from grampus.http_client.connections import Response, StreamedResponse
from grampus.sdk.operations.note_sync import checked_pieces

AUTHOR_HEADER, VERSION_HEADER, HASH_HEADER = "Grampus-Author", "Grampus-Version", "Grampus-Hash"


class NoteReader:
    """A note whose bytes are still arriving. Iterate over it once to get them.

    It has `path`, `version`, `author` and `tag` like `Note`, and `size` and `hash` like
    `NoteInfo`."""

    def __init__(self, path: str, response: StreamedResponse) -> None:
        self._response = response
        self.path = path
        self.version = version_of(path, response)
        self.author = unquote(response.headers.get(AUTHOR_HEADER, ""))
        self.tag = tag_of(response)
        self.hash = response.headers.get(HASH_HEADER, "")
        size = response.headers.get("Content-Length", "")
        #: None if a proxy has left it out.
        self.size = int(size) if size.isdecimal() else None

    def __iter__(self) -> Iterator[bytes]:
        """Yields the bytes. Raises ServerUnreachable if the download breaks off."""
        return checked_pieces(self._response, self.hash)


def version_of(path: str, response: Response | StreamedResponse) -> int:
    found = response.headers.get(VERSION_HEADER, "")
    if not found.isdecimal():
        raise ProtocolError(f"the response for the note {path} has no {VERSION_HEADER}")
    return int(found)


def tag_of(response: Response | StreamedResponse) -> str:
    return response.headers.get("ETag", "").removeprefix("W/").strip('"')
