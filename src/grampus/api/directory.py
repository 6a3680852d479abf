"""Keeps all users, grants and tokens in memory, so that authenticating a request needs no query."""

from __future__ import annotations

import asyncio

from grampus.api.backend import Backend
from grampus.api.run_notifier import RunNotifier
from grampus.domain.access.table import AccessTable
from grampus.ledger.access.queries import read_table


class Directory:
    """The table of this server's ledger. It is read again at its first use after a change."""

    def __init__(self, backend: Backend, notifier: RunNotifier) -> None:
        self._backend = backend
        self._notifier = notifier
        self._table = AccessTable()
        #: The value of `changes` before the table was read.
        self._read_at = -1
        self._reading = asyncio.Lock()

    @property
    def changes(self) -> int:
        """A number that increases with each change of the table."""
        return self._notifier.access_changes

    async def table(self) -> AccessTable:
        """Returns the table with every change that this server had applied before the call. Raises
        Overloaded."""
        wanted = self.changes
        if self._read_at < wanted:
            async with self._reading:
                if self._read_at < wanted:
                    await self._read()
        return self._table

    async def has_users(self) -> bool:
        """Returns `has_users` of the table. Once that is True, this never waits."""
        return self._table.has_users or (await self.table()).has_users

    async def _read(self) -> None:
        changes = self.changes
        self._table = await self._backend.reads.query(read_table)
        self._read_at = changes
