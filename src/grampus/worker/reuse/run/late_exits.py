"""Passes on what a process has done as it exited, after its last step was reported."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

from grampus.domain.run_warnings import within_limits
from grampus.domain.secrets.url_passwords import hide_passwords
from grampus.errors import GrampusError
from grampus.protocol import Message, WarnAttempt
from grampus.tasks.masking.masks import Masks
from grampus.worker.process.warden_messages import MAX_EXIT_OUTPUT, ProcessExit

log = logging.getLogger("grampus.worker")

_MAX_WAITING = 1_000
_RESPONSE_TIMEOUT_S, _RETRY_INTERVAL_S = 30.0, 1.0


class LateExits:
    def __init__(
        self,
        request: Callable[[Message, float], Awaitable[Message]],
        session: Callable[[], int | None],
    ) -> None:
        self._request, self._session = request, session
        self._waiting = asyncio.Queue[WarnAttempt](_MAX_WAITING)

    def add(self, notice: ProcessExit) -> None:
        masks = Masks(notice.secrets)
        if notice.output:
            text = masks.mask_text(notice.output.decode(errors="replace"))
            if len(notice.output) >= MAX_EXIT_OUTPUT:  # It may end with a part of a secret.
                text = f"{text[: len(text) // 4]}\n(the rest was dropped)"
            log.warning("a process of run %s printed as it exited:\n%s", notice.run, text.rstrip())
        warnings = within_limits(hide_passwords(masks.mask_text(x)) for x in notice.warnings)
        for text in warnings:
            log.warning("run %s: %s", notice.run, text)
        if warnings and (session := self._session()) is not None:
            with suppress(asyncio.QueueFull):
                self._waiting.put_nowait(WarnAttempt(session, notice.n, warnings))

    async def run(self) -> None:
        """Sends each warning until a server has stored it. Runs until it is cancelled."""
        while True:
            message = await self._waiting.get()
            while not await self._send(message):  # noqa: ASYNC110
                await asyncio.sleep(_RETRY_INTERVAL_S)
            self._waiting.task_done()

    async def _send(self, message: WarnAttempt) -> bool:
        try:
            await self._request(message, _RESPONSE_TIMEOUT_S)
        except GrampusError:
            return message.session != self._session()  # No server takes it after its session.
        return True

    async def finish(self, timeout_s: float) -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(self._waiting.join(), timeout_s)
