"""The backend of a function that runs in a work process.

It reads the ledger and the files of blobs itself, and sends every other call to the server. So
barriers, proposals and the vault stay there.
"""

from __future__ import annotations

import asyncio
import io
import pickle
from collections.abc import AsyncIterator, Callable
from contextlib import closing
from contextvars import ContextVar
from dataclasses import fields
from functools import cache
from types import SimpleNamespace
from typing import Any, BinaryIO, NamedTuple, cast

from fastapi import Request

from grampus.api.backend import Backend
from grampus.api.directory import Directory
from grampus.api.problems import HttpProblem
from grampus.api.run_notifier import RunNotifier
from grampus.domain.access.caller import Caller
from grampus.domain.access.table import AccessTable
from grampus.errors import GrampusError, NotFound
from grampus.ledger.access.acting import ACTING, Acting
from grampus.ledger.access.queries import read_table
from grampus.ledger.keys.queries import KeyQueries
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.work_process.frames import ask_server, dumps
from grampus.storage.blob_checks import checked_pieces
from grampus.storage.blob_uploads import PIECE
from grampus.storage.sqlite.errors import Damaged

#: What a work process knows of a request.
_SCOPE = (
    "type", "method", "scheme", "server", "client", "root_path", "path", "raw_path", "path_params",
    "query_string", "headers", "caller",
)  # fmt: skip
_BACKEND: ContextVar[Backend] = ContextVar("grampus_remote_backend")


class Setting(NamedTuple):
    """The caller, and the backend's plain values."""

    caller: Caller | None
    url: str | None
    notes_limit: int
    history: str


class Call(NamedTuple):
    #: Such as `vault.locked`.
    method: str
    args: tuple[object, ...]
    kwargs: dict[str, object]
    is_for_caller: bool


class Outcome(NamedTuple):
    value: object
    error: Exception | None = None
    is_awaited: bool = False

    def unwrap(self) -> Any:
        if self.error is not None:
            raise self.error
        return self.value

    async def unwrap_later(self) -> Any:
        return self.unwrap()


def pack_work(function: object) -> bytes:
    """Called in the server."""
    _WorkPickler(file := io.BytesIO()).dump(function)
    return file.getvalue()


class _WorkPickler(pickle.Pickler):
    """Replaces the server's own objects by those of the work process."""

    def reducer_override(self, value: object) -> Any:
        match value:
            case Backend():
                return _get_backend, ()
            case Directory():
                return _make_directory, ()
            case AccessTable():
                return _read_access, ()
            case Request(scope=scope):
                route = SimpleNamespace(operation_id=scope["route"].operation_id)
                return Request, (
                    {key: scope[key] for key in _SCOPE if key in scope} | {"route": route},
                )
        return NotImplemented


def _get_backend() -> Backend:
    return _BACKEND.get()


def _make_directory() -> Directory:
    return Directory(_BACKEND.get(), RunNotifier())


def _read_access() -> AccessTable:
    return read_table(cast(_Reads, _BACKEND.get().reads).queries)


def run_work(queries: RunQueries, setting: Setting, work: bytes) -> bytes:
    """Called in the work process. Returns a pickled `Outcome`."""

    async def run() -> Outcome:
        _BACKEND.set(_make_backend(queries, setting))
        if setting.caller is not None:
            ACTING.set(cast(Acting, SimpleNamespace(caller=setting.caller)))
        function = pickle.loads(work)
        try:
            return Outcome(await function())
        except Damaged:
            raise  # `WorkProcesses.run` reports it.
        except (GrampusError, HttpProblem) as error:
            return Outcome(None, error)

    with closing(asyncio.new_event_loop()) as loop:
        return dumps(loop.run_until_complete(run()))


def _make_backend(queries: RunQueries, setting: Setting) -> Backend:
    parts: dict[str, Any] = {each.name: _Remote(each.name) for each in fields(Backend)}
    parts.update(
        reads=_Reads(queries),
        blobs=_Blobs("blobs"),
        keys=_Keys(queries, setting.history),
        gateway=cache(lambda: _Remote("gateway")()),  # A list asks once for each service.
        url=setting.url,
        notes_limit=setting.notes_limit,
    )
    return Backend(**parts)


class _Remote:
    """A part or a method of the server's backend."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, name: str) -> _Remote:
        return _Remote(f"{self._name}.{name}")

    def __call__(self, *args: object, **kwargs: object) -> Any:
        call = Call(self._name, args, kwargs, ACTING.get() is not None)
        outcome: Outcome = pickle.loads(ask_server(dumps(call)))
        return outcome.unwrap_later() if outcome.is_awaited else outcome.unwrap()

    def __bool__(self) -> bool:
        raise TypeError(f"a work process can only call {self._name}: add its value to `Setting`")


class _Reads:
    is_remote = True

    def __init__(self, queries: RunQueries) -> None:
        self.queries = queries
        self.work = self

    async def query(self, query: Callable[..., object], *args: object, **kwargs: object) -> object:
        return query(self.queries, *args, **kwargs)

    query_on_loop = query_with_retries = query

    async def run(self, user: str, function: Callable[..., bytes], *args: object) -> bytes:
        return function(self.queries, *args)


class _Blobs(_Remote):
    async def open_file(self, hash: str) -> BinaryIO:
        """The server fetches and checks the blob, and responds with its path."""
        path = await _Remote("blobs.open_file")(hash)
        try:
            return await asyncio.to_thread(lambda: open(path, "rb"))
        except FileNotFoundError:
            raise NotFound(f"blob {hash} has just been deleted") from None

    async def open(self, hash: str) -> AsyncIterator[bytes]:
        with await self.open_file(hash) as file:
            for piece in checked_pieces(hash, file, PIECE, self.distrust):
                yield piece


class _Keys(_Remote):
    def __init__(self, queries: RunQueries, history: str) -> None:
        super().__init__("keys")
        self._database, self.history = queries.database, history

    async def query(self, query: Callable[[KeyQueries], object]) -> object:
        await _Remote("barrier")()
        with self._database.transaction():
            return query(KeyQueries(self._database))
