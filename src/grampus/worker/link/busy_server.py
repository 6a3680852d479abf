"""Waits for a busy leader for as long as its followers do.

There is no other leader before that, and registering again takes a handshake and a write, for which
a short lease may have no time.
"""

from __future__ import annotations

import asyncio

from grampus.domain.cluster.pace import MAX_BUSY_S
from grampus.protocol import Message
from grampus.rpc.connection import Connection
from grampus.rpc.wire.calls import RequestTimedOut

#: The kernel's times may be off by this many seconds.
KERNEL_TICK_S = 0.02


async def request_patiently(
    connection: Connection[Message], message: Message, timeout_s: float
) -> Message:
    """Like `Connection.request`, but waits at least `MAX_BUSY_S` if the server's machine
    acknowledges the message within `timeout_s`."""
    loop = asyncio.get_running_loop()
    sent, limit = loop.time(), asyncio.timeout(None)

    def give_up_unless_acknowledged() -> None:
        if connection.since_ack_s > loop.time() - sent + KERNEL_TICK_S:
            limit.reschedule(loop.time())

    check = loop.call_later(timeout_s, give_up_unless_acknowledged)
    try:
        async with limit:
            return await connection.request(message, max(timeout_s, MAX_BUSY_S))
    except TimeoutError:
        if not limit.expired():
            raise
        raise RequestTimedOut(
            f"the machine at {connection.peer} did not respond within {timeout_s:g} s"
        ) from None
    finally:
        check.cancel()
