"""Drains and stops a worker, in the order that loses no result and no log."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from grampus.errors import GrampusError
from grampus.worker.core.inputs import (
    Stopping,
    WorkerInput,
)
from grampus.worker.core.worker import WorkerCore
from grampus.worker.health import WorkerHealth
from grampus.worker.registration import Registration
from grampus.worker.reuse.run.late_exits import LateExits
from grampus.worker.server_link import ServerLink
from grampus.worker.task_logs.log_sender import LogSender
from grampus.worker.warden_supervisor import WardenSupervisor

log = logging.getLogger("grampus.worker")

#: How long `stop` waits until the servers know that the endpoints do not answer any more.
LAST_HEALTH_S = 1.0
#: How long `stop` waits for acknowledgements of the last reports, at least.
LAST_REPORTS_TIMEOUT_S = 3.0
#: How long `stop` waits until the servers have the output of the last attempts.
LAST_LOGS_TIMEOUT_S = 5.0
#: How much longer an ephemeral worker tries, because nobody can read its files later.
EPHEMERAL_LOGS_TIMEOUT_S = 15.0
#: How long `stop` waits until the server has ended the worker session.
LEAVE_TIMEOUT_S = 2.0


class Shutdown:
    def __init__(
        self,
        core: Callable[[], WorkerCore],
        link: Callable[[], ServerLink | None],
        registration: Registration,
        supervisor: WardenSupervisor,
        health: WorkerHealth,
        log_sender: LogSender,
        *,
        send_health: Callable[[], None],
        handle_inputs: Callable[[WorkerInput], None],
        stopped: asyncio.Event,
        leased: bool,
        ephemeral: bool,
        late_exits: LateExits,
    ) -> None:
        """`core` and `link` return the present ones. `stopped` is set if the worker fails."""
        self._core, self._link, self._registration = core, link, registration
        self._supervisor, self._health, self._log_sender = supervisor, health, log_sender
        self._send_health, self._handle_inputs = send_health, handle_inputs
        self._stopped, self._leased, self._is_ephemeral = stopped, leased, ephemeral
        self._late_exits = late_exits

    def has_work(self) -> bool:
        """Returns True if attempts are live, or if the servers lack their results or logs."""
        return not self._core().idle or bool(self._log_sender.unsent())

    async def drain(self) -> bool:
        """Asks the leader for no new attempts. Returns True if nothing is left to do."""
        self._registration.is_draining = True
        link = self._link()
        try:
            live = 0 if link is None else await link.drain(LEAVE_TIMEOUT_S)
        except GrampusError as error:
            log.debug("the drain is not confirmed: %s", error)
            # A slow leader may still assign attempts, but one that is not connected can't.
            return not self._registration.registered.is_set() and not self.has_work()
        return not live and not self.has_work()

    def undrain(self) -> None:
        self._registration.is_draining = False

    async def stop(self, grace: int) -> None:
        """Ends every attempt within `grace` ms, and sends the last reports. Results
        are uploaded within the same `grace` ms. If reports are left, it also waits for a server, as
        during an election: the next worker in this folder could not deliver them."""
        loop = asyncio.get_running_loop()
        until = loop.time() + grace / 1000
        self._health.set_stopping()
        self._send_health()
        self._handle_inputs(Stopping())
        await self._wait_until(
            lambda: not self._core().attempts.health_reports.waiting, LAST_HEALTH_S
        )
        await self._supervisor.stop(grace)
        # An attempt is live until its result is uploaded. Without that, its task would run again.
        await self._wait_until(lambda: not self._core().attempts.live, max(until - loop.time(), 0))
        left_s = max(until - loop.time(), LAST_REPORTS_TIMEOUT_S)
        if not await self._wait_until(lambda: self._core().idle, left_s):
            is_alone = (
                self._leased
                and not self._stopped.is_set()
                and not self._registration.registered.is_set()
            )
            log.warning(
                "no server has confirmed the end of %d attempts. They count as lost, and their"
                " tasks run again even if they have succeeded%s",
                len(self._core().attempts.outbox) + len(self._core().attempts.live),
                ": stop workers before the servers" if is_alone else "",
            )
        await self._late_exits.finish(LAST_LOGS_TIMEOUT_S)
        await self._log_sender.finish(LAST_LOGS_TIMEOUT_S)
        until = loop.time() + (EPHEMERAL_LOGS_TIMEOUT_S if self._is_ephemeral else 0)
        while self._log_sender.unsent() and not self._is_rejected() and loop.time() < until:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        await self._end_session()

    async def _wait_until(self, is_done: Callable[[], bool], timeout_s: float) -> bool:
        """Waits until messages of a server have this effect. Returns False after a timeout, or
        if the worker has failed."""
        try:
            async with asyncio.timeout(timeout_s):
                while not (is_done() or self._stopped.is_set()):
                    self._registration.changed.clear()
                    await self._registration.changed.wait()
        except TimeoutError:
            return False
        return is_done()

    async def _end_session(self) -> None:
        """Informs the server that the worker has stopped. Without this message it would treat
        the worker as unreachable, which differs only in what is displayed."""
        link = self._link()
        session, known = self._core().session, self._registration.registered.is_set()
        if link is not None and session is not None and known and self._core().idle:
            unsent = self._log_sender.incomplete() if self._is_ephemeral else ()
            try:
                await link.end_session(session, LEAVE_TIMEOUT_S, unsent)
            except GrampusError as error:
                log.warning("the server could not be informed of the stop: %s", error)

    def _is_rejected(self) -> bool:
        link = self._link()
        return link is not None and link.rejected_ms > 0
