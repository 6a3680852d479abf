"""Asks the server who holds personal and task tokens (`core/token_holders.py`)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from grampus.clock import Clock
from grampus.gateway.core.answers import Answer, unavailable
from grampus.gateway.core.token_holders import Holder, TokenHolders

#: How long the server may take, in s, and about how many tokens it is asked at once.
TIMEOUT_S, MAX_ASKED = 5.0, 256
_NOT_CHECKED = unavailable(
    "The token can't be checked now",
    "This gateway's server is busy or not responding. Try again, or use another server.",
)


class TokenChecks:
    def __init__(self, clock: Clock, ask: Callable[[str], bool]) -> None:
        """`ask` sends a token to the server, and returns False if there is none. `on_answer` gets
        the result."""
        self._clock = clock
        self._ask = ask
        self._holders = TokenHolders()
        self._asked: dict[str, tuple[asyncio.Event, asyncio.TimerHandle]] = {}

    def find(self, token: str) -> Holder | None:
        """Returns None if a request with this token has to `wait`."""
        self._refresh(token)
        return self._holders.find(token, self._clock.now())

    def last_known(self, token: str) -> Holder | None:
        self._refresh(token)
        return self._holders.last_known(token, self._clock.now())

    async def wait(self, token: str) -> Answer | None:
        """Returns None once `find` knows the holder, or else the answer to the request."""
        if token in self._asked:
            await self._asked[token][0].wait()
        return _NOT_CHECKED if self._holders.find(token, self._clock.now()) is None else None

    def on_answer(self, token: str, holder: Holder | None) -> None:
        self._holders.on_answer(token, holder, self._clock.now())
        if token in self._asked:
            answered, timer = self._asked.pop(token)
            timer.cancel()
            answered.set()

    def _refresh(self, token: str) -> None:
        if token in self._asked or not self._holders.is_due(token, self._clock.now()):
            return
        if len(self._asked) >= MAX_ASKED or not self._ask(token):
            self.on_answer(token, None)
            return
        timer = asyncio.get_running_loop().call_later(TIMEOUT_S, self.on_answer, token, None)
        self._asked[token] = asyncio.Event(), timer
