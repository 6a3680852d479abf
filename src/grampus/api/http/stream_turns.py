"""Lets other work run between the pieces of a stream. Sending only waits for a slow client."""

from __future__ import annotations

import asyncio

from starlette.types import ASGIApp, Message, Receive, Scope, Send

#: What a stream may send in one turn of the event loop, and the least that a piece counts for.
_TURN_BYTES, _MIN_PIECE_BYTES = 256 * 1024, 2048


class StreamTurns:
    """ASGI middleware."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        sent = 0

        async def send_in_turns(message: Message) -> None:
            nonlocal sent
            await send(message)
            if message.get("more_body"):
                sent += max(len(message.get("body", b"")), _MIN_PIECE_BYTES)
                if sent >= _TURN_BYTES:
                    sent = 0
                    await asyncio.sleep(0)

        await self._app(scope, receive, send_in_turns)
