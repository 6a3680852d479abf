"""Keeps the ephemeral keys up to date that list this process in the cluster."""

from __future__ import annotations

import asyncio
import logging
import random

from grampus.cluster.client import ClusterClient
from grampus.cluster.held_session import HeldSession
from grampus.domain.cluster.registered_keys import RegisteredKeys, retry_pause
from grampus.errors import GrampusError, SessionUnknown

log = logging.getLogger("grampus.cluster")

#: The longest pause after a failure, in seconds.
MAX_RETRY_S = 10.0


class Registrations:
    """The keys of one process. `run` writes them. `name` and `ttl` (ms) are those of its
    session. If `ttl` is changed, the keys move to a new session with the next change.
    """

    def __init__(self, client: ClusterClient, name: str, ttl: int) -> None:
        self._client = client
        self._name = name
        self.ttl = self._session_ttl = ttl
        self._keys = RegisteredKeys()
        self._wake = asyncio.Event()
        self._session: HeldSession | None = None

    def set(self, key: bytes, value: bytes) -> None:
        """Sets a key. Raises Refused when there are too many."""
        self._keys.set(key, value)
        self._wake.set()

    def remove(self, key: bytes) -> None:
        """Deletes a key. Does nothing if it is not set."""
        self._keys.remove(key)
        self._wake.set()

    async def run(self) -> None:
        """Runs until it is cancelled. Then it deletes the keys if a server answers in time."""
        failures, logged = 0, ""
        try:
            while True:
                try:
                    await self._put_waiting()
                except GrampusError as error:
                    # An expired session is normal after an outage. The next try opens a new one.
                    if str(error) != logged and not isinstance(error, SessionUnknown):
                        logged = str(error)
                        log.info("this node cannot publish its load for now: %s", error)
                    failures += 1
                    await asyncio.sleep(retry_pause(failures, MAX_RETRY_S, random.random()))
                else:
                    failures, logged = 0, ""
                    await self._wait_for_work()
        finally:
            await self._close_session()

    async def _put_waiting(self) -> None:
        """Writes all changed keys, in a new session if necessary."""
        session, ttl = self._session, self.ttl
        if session is None or not session.lives or ttl != self._session_ttl:
            old, session = session, await self._client.open_session(self._name, ttl)
            self._session, self._session_ttl = session, ttl
            self._keys.write_all_again()
            if old is not None:
                # It expires by itself, and until then it keeps the keys that have not moved yet.
                old.leave()
        # If `ttl` changes during a write, the next call writes the rest, in a new session.
        while (write := self._keys.next_write()) and self.ttl == ttl:
            key, value = write
            if value is None:
                await session.delete(key)
            else:
                await session.put(key, value, ephemeral=True)
            self._keys.on_written(key, value)

    async def _wait_for_work(self) -> None:
        """Waits until a key has changed or the session is over."""
        self._wake.clear()
        if self._keys.next_write() or self._session is None:
            return
        async with asyncio.TaskGroup() as group:
            news = [
                group.create_task(self._wake.wait()),
                group.create_task(self._session.wait_over()),
            ]
            await asyncio.wait(news, return_when=asyncio.FIRST_COMPLETED)
            for task in news:
                task.cancel()

    async def _close_session(self) -> None:
        """Closes the session, which deletes the keys."""
        session, self._session = self._session, None
        if session is not None and session.lives:
            try:
                await session.close()
            except GrampusError as error:
                log.info("the keys of this process are deleted when its session expires: %s", error)
