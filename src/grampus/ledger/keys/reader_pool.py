"""Runs queries about keys for many clients. A single key is read on the event loop, which takes a
few microseconds. Ranges and history are read on a few threads. Readers do not wait for the writer.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from grampus.ledger.keys.queries import HistoryPage, KeyQueries, Page
from grampus.ledger.keys.values import KeyValue, SessionInfo
from grampus.storage.sqlite import Database
from grampus.system.allowance import current_allowance

T = TypeVar("T")


class KeyReaders:
    """Queries over the ledger file at `path`, which must exist."""

    def __init__(self, path: Path, threads: int = 2) -> None:
        self._path = path
        self._pool = ThreadPoolExecutor(threads, thread_name_prefix="grampus-keys")
        self._local = threading.local()
        self._opened: list[Database] = []
        self._loop_queries = self._open()

    def _open(self) -> KeyQueries:
        db = Database.open(self._path, readonly=True)
        self._opened.append(db)
        return KeyQueries(db)

    def _queries(self) -> KeyQueries:
        queries: KeyQueries | None = getattr(self._local, "queries", None)
        if queries is None:
            queries = self._local.queries = self._open()
        return queries

    async def _run(self, query: Callable[[KeyQueries], T]) -> T:
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self._pool, lambda: query(self._queries()))

    async def query(self, query: Callable[[KeyQueries], T]) -> T:
        """Runs a function on a thread. All its reads see one state of the ledger."""
        allowance = current_allowance()

        def read(queries: KeyQueries) -> T:
            queries.database.meter = None if allowance is None else allowance.spend
            try:
                with queries.database.transaction():
                    return query(queries)
            finally:
                queries.database.meter = None

        return await self._run(read)

    def revision(self) -> int:
        return self._loop_queries.revision()

    def get(self, key: bytes) -> tuple[int, KeyValue | None]:
        return self._loop_queries.get(key)

    def session(self, id: int) -> SessionInfo | None:
        return self._loop_queries.session(id)

    def session_instances(self, owner: str, limit: int) -> list[str]:
        return self._loop_queries.session_instances(owner, limit)

    def check_not_compacted(self, after: int) -> None:
        """Raises Compacted when changes after revision `after` are deleted."""
        self._loop_queries.check_not_compacted(after)

    async def range(self, start: bytes, end: bytes, limit: int) -> Page:
        return await self._run(lambda queries: queries.range(start, end, limit))

    async def count(self, start: bytes, end: bytes) -> int:
        return await self._run(lambda queries: queries.count(start, end))

    async def history(self, after: int, start: bytes, end: bytes) -> HistoryPage:
        """See `KeyQueries.history`. Raises Compacted."""
        return await self._run(lambda queries: queries.history(after, start, end))

    async def sessions(self) -> tuple[int, list[SessionInfo]]:
        return await self._run(lambda queries: queries.sessions())

    async def session_keys(self, id: int) -> list[bytes]:
        return await self._run(lambda queries: queries.session_keys(id))

    def close(self) -> None:
        """Waits for running queries, then closes the connections."""
        self._pool.shutdown(wait=True)
        for db in self._opened:
            db.close()
