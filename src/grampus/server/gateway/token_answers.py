"""Tells the gateway who holds the personal and task tokens that programs send to it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from grampus.domain.access.caller import Caller
from grampus.domain.access.people import FOR_EDITORS
from grampus.errors import GrampusError, Unauthorized
from grampus.gateway.core.token_holders import Holder
from grampus.gateway.core.visitors.team import groups_text
from grampus.gateway.messages import TokenChecked
from grampus.gateway.token_checks import MAX_ASKED, TIMEOUT_S


class TokenAnswers:
    def __init__(
        self,
        find_caller: Callable[[str], Awaitable[Caller]],
        has_users: Callable[[], bool],
        send: Callable[[TokenChecked], None],
    ) -> None:
        self._find_caller = find_caller
        self._has_users = has_users
        self._send = send
        self._asked: asyncio.Queue[str] = asyncio.Queue(MAX_ASKED)

    def add(self, token: str) -> None:
        with suppress(asyncio.QueueFull):  # The gateway's question then times out.
            self._asked.put_nowait(token)

    async def run(self) -> None:
        """Runs until it is cancelled. An unknown token waits for the leader, so each has a task."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                tasks.create_task(self._answer(await self._asked.get()))

    async def _answer(self, token: str) -> None:
        holder: Holder | None
        try:
            async with asyncio.timeout(TIMEOUT_S):
                holder = holder_of(await self._find_caller(token), has_users=self._has_users())
        except Unauthorized as error:
            holder = Holder(refusal=str(error))
        except (GrampusError, TimeoutError):
            holder = None
        self._send(TokenChecked(token, holder))


def holder_of(caller: Caller, *, has_users: bool) -> Holder:
    editor = caller.token if FOR_EDITORS in caller.operations else ""
    if caller.operations and not editor:
        return Holder(refusal="this token is limited to certain operations of the API")
    grants = caller.grants if has_users else None
    return Holder("", caller.name, grants, groups_text(caller.groups), caller.barred, editor)
