"""Runs the queries of `RunQueries` on a few threads, each with its own read-only connection.

A query sees a committed state that includes every answer that was given before the query began.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Concatenate, ParamSpec, TypeVar

from grampus.errors import Overloaded
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.overview.outcomes import OutcomeCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.work_process.processes import WorkProcesses
from grampus.storage.sqlite import Database
from grampus.system.allowance import current_allowance

#: A query that takes longer is interrupted and raises Overloaded. In seconds.
QUERY_TIMEOUT = 10.0
#: Maximum number of times that `query_with_retries` starts a query.
MAX_TRIES = 3
P = ParamSpec("P")
T = TypeVar("T")


class RunReaders:
    """Runs any method of `RunQueries` on its threads, over the ledger file at `path`.

    Example: `await readers.query(RunQueries.run, "abcdefgh2345")`."""

    def __init__(self, path: Path, threads: int = 2) -> None:
        self._path = path
        self._pool = ThreadPoolExecutor(threads, thread_name_prefix="grampus-read")
        self._local = threading.local()
        self._opened: list[Database] = []
        self._outcomes = OutcomeCache()
        self._version = 0
        self.work = WorkProcesses(path)

    def _queries(self) -> RunQueries:
        """Returns the queries of the current thread, and starts the timeout of the next one."""
        queries: RunQueries | None = getattr(self._local, "queries", None)
        if queries is None:
            db = Database.open(self._path, readonly=True)
            self._opened.append(db)
            queries = self._local.queries = RunQueries(db, GraphCache(), self._outcomes)
            self._local.db = db
        self._local.db.limit_time(QUERY_TIMEOUT)
        return queries

    async def query(
        self, query: Callable[Concatenate[RunQueries, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Runs `query`, a method of `RunQueries`, and returns its result.

        Raises Overloaded when it takes longer than QUERY_TIMEOUT, and TooHeavy."""
        allowance = current_allowance()

        def run() -> T:
            queries = self._queries()
            queries.database.meter = None if allowance is None else allowance.spend
            return query(queries, *args, **kwargs)

        return await asyncio.get_running_loop().run_in_executor(self._pool, run)

    async def query_on_loop(
        self, query: Callable[Concatenate[RunQueries, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Like `query`, for a few rows by their keys, which take less time than waking a thread."""
        return query(self._queries(), *args, **kwargs)

    def has_version(self, version: int) -> bool:
        """See `RunQueries.has_version`. It reads on the event loop, until that is true."""
        if self._version < version and self._queries().has_version(version):
            self._version = version
        return self._version >= version

    async def query_with_retries(
        self, query: Callable[Concatenate[RunQueries, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Runs `query` like the method `query`, but starts it again after a timeout, at most
        MAX_TRIES times in total.

        It is meant for services of the leader, which an error would end. If the process was
        suspended during a query, the query times out although the ledger is not overloaded."""
        for tries_left in reversed(range(MAX_TRIES)):
            try:
                return await self.query(query, *args, **kwargs)
            except Overloaded:
                if not tries_left:
                    raise
        raise AssertionError

    def close(self) -> None:
        """Waits for running queries, then closes the connections."""
        self.work.close()
        self._pool.shutdown(wait=True)
        for db in self._opened:
            db.close()
