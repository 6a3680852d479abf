"""Sends requests for sessions and interpreters from the event loop of a notebook server."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable
from typing import TypeVar

from grampus.errors import GrampusError, ServerUnreachable
from grampus.sdk.client import Client
from grampus.workbench.note_client import as_http, connect
from grampus.workbench.server_contact import CONTACT

T = TypeVar("T")
#: For how long the start of a kernel waits for the servers, and between two tries, in seconds.
PATIENCE_S, PAUSE_S = 20.0, 0.5


class ClusterClient:
    """A client of the HTTP API for asyncio. It calls the SDK's client on threads, because its
    methods block."""

    def __init__(self) -> None:
        self._local = threading.local()

    async def call(self, request: Callable[[Client], T]) -> T:
        """Returns the result of `request`. Raises HTTPError, which the page shows."""
        try:
            result = await asyncio.to_thread(lambda: request(self._client()))
        except GrampusError as error:
            CONTACT.on_outcome(error)
            raise as_http(error) from error
        CONTACT.on_outcome(None)
        return result

    async def call_patiently(self, request: Callable[[Client], T]) -> T:
        """Like `call`, but outlasts an election. It must be safe to repeat the request."""
        deadline = time.monotonic() + PATIENCE_S

        def repeat(client: Client) -> T:
            while True:
                try:
                    return request(client)
                except ServerUnreachable:
                    if time.monotonic() >= deadline:
                        raise
                time.sleep(PAUSE_S)

        return await self.call(repeat)

    def _client(self) -> Client:
        """Returns the client of this thread."""
        client: Client | None = getattr(self._local, "client", None)
        if client is None:
            client = self._local.client = connect()
        return client


CLIENT = ClusterClient()
