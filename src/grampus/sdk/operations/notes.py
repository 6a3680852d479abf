"""Manages notes: notebooks and files that every server has. See `Client().notes`."""

from __future__ import annotations

import builtins
import io
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, BinaryIO, cast
from urllib.parse import quote, unquote

import msgspec

from grampus.domain.note_path import FILE_LIMIT, describe_too_large, read_note_path, size_limit
from grampus.errors import (
    InvalidInput,
    NotFound,
    Problem,
    ProtocolError,
    Refused,
    TooLarge,
    Unauthorized,
    UsageError,
)
from grampus.http_client.author import author
from grampus.http_client.connections import Response
from grampus.http_client.file_body import FileBody, storing_time
from grampus.http_client.transport import DOWNLOAD_TIMEOUT_S, Transport
from grampus.sdk.answers.notes import Note, NoteChange, NoteInfo, NoteUser, NoteVersion, SavedNote
from grampus.sdk.answers.runs import Started
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.http.subscriptions import Source, Subscription
from grampus.sdk.operations.note_reader import AUTHOR_HEADER, NoteReader, tag_of, version_of
from grampus.sdk.operations.note_sync import NoteSync

NOTES = "/notes"


class Notes:
    """Manages the notebooks and files stored in the cluster, which the API calls notes.

        notes = client.notes
        note = notes.get("reports/sales.ipynb")
        notes.put(note.path, note.content.replace(b"2025", b"2026"), tag=note.tag)

    Paths are separated by slashes. Each save creates a version. The last 50 are kept, plus one per
    day for 30 days. A notebook can be up to 64 MiB, and any other file up to 256 MiB.
    """

    def __init__(self, transport: Transport, submit: Callable[..., Started]) -> None:
        """`submit` is `Client.submit_trial`."""
        self._submit = submit
        self._transport = transport
        self._api = Documents(transport)
        #: The author in the history of notes: the run for a task, else the user of this process.
        self.author = author()
        #: For programs that mirror the notes in a folder. See `NoteSync`.
        self.sync = NoteSync(transport)

    def list(self, folder: str = "") -> Iterator[NoteInfo]:
        """Yields the files and folders directly inside `folder`. Raises NotFound."""
        return self._api.pages(NOTES, NoteInfo, {"folder": folder or None}, size=1000)

    def deleted(self) -> builtins.list[NoteInfo]:
        """Returns up to 1,000 deleted files that `restore` can recover, newest first."""
        return self._api.items(NOTES, NoteInfo, {"deleted": "true", "limit": 1000})

    def get(self, path: str, version: int | None = None) -> Note:
        """Returns a file with its content. Raises NotFound.

        `version`: an earlier version, even of a deleted file.
        """
        query = None if version is None else {"version": version}
        response = self._transport.request("GET", API + _address(path), query=query)
        return Note(
            path=read_note_path(path),
            content=response.content,
            version=version_of(path, response),
            author=unquote(response.headers.get(AUTHOR_HEADER, "")),
            tag=tag_of(response),
        )

    @contextmanager
    def open(self, path: str, version: int | None = None) -> Iterator[NoteReader]:
        """Opens a file for streaming, without loading it into memory.

            with notes.open("data.csv") as note, open("data.csv", "wb") as file:
                file.writelines(note)

        Raises NotFound.
        """
        address, query = API + _address(path), {"version": version}
        with self._transport.stream(address, query=query, read_timeout=DOWNLOAD_TIMEOUT_S) as body:
            yield NoteReader(read_note_path(path), body)

    def info(self, path: str) -> NoteInfo:
        """Returns the metadata of a file or folder. Raises NotFound."""
        return self._api.get(_address(path), NoteInfo, {"view": "info"})

    def put(
        self, path: str, content: bytes | str | BinaryIO, *, tag: str = "", replace: bool = False
    ) -> SavedNote:
        """Saves a file, and creates any missing folders.

        `content`: bytes, a string, or a file opened in binary mode, which is streamed from its
            current position.
        `tag`: the tag of the `Note` that you edited. If someone else has saved since, it changes
            nothing and raises ConditionFailed. Without a tag, the file must not exist yet.
        `replace`: overwrites the file regardless. Earlier versions are kept.
        """
        condition = {"If-Match": f'"{tag}"'} if tag and not replace else {}
        body = _body(content)
        if len(body) > size_limit(read_note_path(path)):
            raise TooLarge(describe_too_large(read_note_path(path)))
        response = self._transport.request(
            "PUT",
            API + _address(path),
            query={"replace": "true"} if replace else None,
            content=body,
            work=storing_time(len(body)),
            headers={"Content-Type": "application/octet-stream", **condition, **self._by()},
        )
        saved = _decode(response, SavedNote)
        return msgspec.structs.replace(saved, tag=tag_of(response))

    def put_piece(self, path: str, data: bytes, *, upload: str, number: int) -> SavedNote | None:
        """Sends a piece of a note. The last piece saves the note, and replaces what is there.

        `upload`: any name, which is the same for all pieces.
        `number`: 1, 2 and so on, and -1 for the last piece."""
        response = self._transport.request(
            "PUT", API + _address(path), content=data,
            query={"replace": "true", "upload": upload, "piece": number},
            headers={"Content-Type": "application/octet-stream", **self._by()},
            work=storing_time(FILE_LIMIT if number == -1 else len(data)),
        )  # fmt: skip
        return None if response.status_code == 202 else _decode(response, SavedNote)

    def history(self, path: str) -> builtins.list[NoteVersion]:
        """Returns a file's stored versions, newest first. Raises NotFound."""
        return self._api.items(_address(path), NoteVersion, {"view": "history"})

    def restore(self, path: str, version: int, *, tag: str = "") -> SavedNote:
        """Makes an earlier version the newest, even if the file was deleted.

        `tag`: as in `put`, except that without a tag the file is always restored.
        """
        headers = {**self._by(), **({"If-Match": f'"{tag}"'} if tag else {})}
        address = f"{_address(path)}/restore"
        return self._api.post(address, SavedNote, {"version": version}, headers=headers)

    def run(
        self,
        path: str,
        params: Mapping[str, Any] | None = None,
        *,
        version: int | None = None,
        group: str | None = None,
        name: str | None = None,
    ) -> Started:
        """Starts a run of a notebook, and returns it without waiting.

            run = client.notes.run("reports/sales.ipynb", {"day": "2026-11-21"})
            client.wait(run)
            print(client.result(run, "notebook"))

        Cells run in the notebook's folder. If the run succeeds, the files they wrote are saved.

        `params`: values for the variables of the cell tagged `parameters`.
        `version`: an earlier version. Default: the newest one.
        `group`: the worker group to run on.
        `name`: the name of the run's workflow, which decides who can see the run.
        """
        from grampus.sdk.loading.note_workflow import note_workflow, workflow_name

        found = self.info(path)
        if found.kind != "notebook":
            raise Refused(f"{found.path} is not a notebook: its name has to end with .ipynb")
        content = b""
        with suppress(NotFound):  # The run says that the version is missing.
            content = self.get(path, version).content
        workflow = partial(
            note_workflow, found.path, params or {}, version, group, content, name=name
        )
        try:
            return self._submit(workflow(), params)
        except Refused:
            if name is not None:
                raise
            allowed = workflow_name(found.path, self.whose().patterns)
            if allowed == workflow_name(found.path):
                raise
            return self._submit(workflow(name=allowed), params)

    def whose(self) -> NoteUser:
        """Returns the user of this client, as far as notes depend on them."""
        try:
            return self._api.get("/me", NoteUser)
        except Unauthorized:  # A replica without users.
            return NoteUser()

    def check_params(
        self, path: str, params: Collection[str], version: int | None = None
    ) -> builtins.list[str]:
        """Returns a warning for each of these params that no cell in the notebook uses."""
        from grampus.sdk.loading.note_workflow import check_note_params

        if not params:
            return []
        try:
            found = self.get(path, version)
        except NotFound:  # The run says so, and can be retried when the note exists.
            return []
        return check_note_params(found.path, found.content, params)

    def move(self, path: str, to: str) -> None:
        """Moves or renames a file or folder. `to` must not exist."""
        self._api.post(
            f"{_address(path)}/move", dict[str, Any], {"to": to}, headers=self._by(),
            idempotent=False,
        )  # fmt: skip

    def make_folder(self, path: str) -> None:
        """Creates a folder, if it does not exist."""
        self._api.post(f"{_address(path)}/create-folder", dict[str, Any], headers=self._by())

    def delete(self, path: str, *, all: bool = False) -> None:
        """Deletes a file or folder. You can restore files for 30 days.

        `all`: allows deleting a folder that isn't empty.
        """
        query = {"all": "true"} if all else None
        self._transport.request(
            "DELETE", API + _address(path), query=query, headers=self._by(), idempotent=False
        )

    def changes(
        self, after: int | None = None, *, reconnect_timeout: float | None = 60.0
    ) -> Subscription[NoteChange]:
        """Yields changes to all stored files, indefinitely.

        `after`: resumes after this revision. Default: the changes after this call.
        `reconnect_timeout`: see `kv.watch`.

        Reconnects if a server fails. Raises Compacted if some changes are no longer stored, in
        which case you need to read the files again.
        """
        source = Source(API + NOTES, NoteChange, {"watch": "true"}, {"after": after})
        return Subscription(self._transport, source, reconnect_timeout)._start()

    def cluster(self) -> str:
        """Returns the id of the cluster that has the notes."""
        if not self._transport.cluster:
            self._api.get(NOTES, dict[str, Any], {"limit": 1})
        return self._transport.cluster

    def _by(self) -> Mapping[str, str]:
        return {AUTHOR_HEADER: quote(self.author)}


def _address(path: str) -> str:
    """Returns the path of a request. Raises InvalidInput."""
    found = read_note_path(path)
    if not found:
        raise InvalidInput([Problem("names no note", field="path", found=repr(path))])
    return f"{NOTES}/{quote(found)}"


def _body(content: bytes | str | BinaryIO) -> bytes | FileBody:
    if isinstance(content, str):
        return content.encode()
    if isinstance(content, bytes | bytearray | memoryview):
        return bytes(content)
    if isinstance(cast(object, content), io.TextIOBase):
        raise UsageError("the file is open for text: open it with the mode 'rb'")
    return FileBody(content, content.tell()) if content.seekable() else content.read(FILE_LIMIT + 1)


def _decode(response: Response, kind: type[SavedNote]) -> SavedNote:
    try:
        return msgspec.json.decode(response.content, type=kind)
    except msgspec.DecodeError as error:
        raise ProtocolError(f"the response to a save cannot be read: {error}") from error
