"""Opens the pages of kernels that this server's gateways ask for."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from grampus.errors import GrampusError
from grampus.gateway.messages import PageRefused

MAX_ASKED = 64
#: Each request that waits for a page asks again and again. Its worker is asked this often, in s.
INTERVAL_S = 0.5


class PageAnswers:
    def __init__(
        self, open_page: Callable[[str], Awaitable[None]], send: Callable[[PageRefused], None]
    ) -> None:
        self._open_page = open_page
        self._send = send
        self._asked: set[str] = set()
        self._new: asyncio.Queue[str] = asyncio.Queue(MAX_ASKED)

    def add(self, name: str) -> None:
        if name not in self._asked and len(self._asked) < MAX_ASKED:
            self._asked.add(name)
            self._new.put_nowait(name)

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                tasks.create_task(self._answer(await self._new.get()))

    async def _answer(self, name: str) -> None:
        try:
            await self._open_page(name)
        except GrampusError as error:
            self._send(PageRefused(name, str(error)))
        await asyncio.sleep(INTERVAL_S)
        self._asked.remove(name)
