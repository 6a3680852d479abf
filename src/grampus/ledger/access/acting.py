"""Lets the API take over all proposals that are made while it answers a request, to wrap them in
`As`. So no route, and no component that a route calls, has to know who asks.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from typing import Protocol

from grampus.domain.access.caller import Caller
from grampus.system.allowance import lift_allowance

Propose = Callable[[Sequence[bytes]], Awaitable[list[object]]]


class Acting(Protocol):
    caller: Caller

    async def propose(
        self, propose: Propose, encoded: Sequence[bytes], commands: Sequence[object] | None
    ) -> list[object]:
        """Proposes commands on behalf of the caller. See `propose_for_caller`."""
        ...


#: The request that the present task answers, if it has a caller.
ACTING: ContextVar[Acting | None] = ContextVar("grampus_acting", default=None)


def propose_for_caller(
    propose: Propose, encoded: Sequence[bytes], commands: Sequence[object] | None
) -> Awaitable[list[object]]:
    """Proposes `encoded`, on behalf of the caller of the present request if there is one.
    `commands` are the same as structs, or None for writes of keys and their sessions.

    Raises what `propose` raises, and Unauthorized or Forbidden if the caller has lost a right."""
    lift_allowance()
    acting = ACTING.get()
    return propose(encoded) if acting is None else acting.propose(propose, encoded, commands)
