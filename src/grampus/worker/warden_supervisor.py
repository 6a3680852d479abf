"""Keeps a warden running beside the worker, and connects to the one that an earlier worker left.

A running warden is used only if the journal belongs to it. Any other warden in the folder is ended
first, with all its attempts. If no warden can be started, the supervisor reports the problem, and
tries again until it succeeds. The core interprets the notices, and decides about the attempts of a
warden that died.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from grampus.domain.definition.version import (
    DEFINITIONS_VERSION,
    OLDEST_DEFINITIONS,
    OLDEST_RELEASE,
)
from grampus.errors import GrampusError
from grampus.system import kept_release
from grampus.worker.core.journal_state import JournalState
from grampus.worker.health import WorkerHealth
from grampus.worker.process.containment import Subreaper
from grampus.worker.process.warden_messages import WardenNotice, WardenRequest
from grampus.worker.release.users import hold_for_warden
from grampus.worker.warden.worker_connection import LOCK
from grampus.worker.warden_client import WardenClient, WardenFailed

log = logging.getLogger("grampus.worker")

#: Delays between attempts to start a warden. The last one repeats.
START_RETRY_DELAYS_S = (0.1, 0.5, 2.0, 10.0)
#: A worker that has had no warden for this time reports it as trouble.
MISSING_ALERT_DELAY_S = 3.0
#: A warden that leaves requests unread for so many checks, a second apart, is reported, and killed.
SILENT_CHECKS, HOPELESS_CHECKS = 10, 120


class WorkerIdentity(NamedTuple):
    """The fields by which a worker is registered. Each worker session belongs to one identity."""

    name: str
    group: str
    slots: int


class WardenSupervisor:
    """Starts, replaces and stops the warden of one worker."""

    def __init__(
        self,
        folder: Path,
        identity: WorkerIdentity,
        containment: str,
        health: WorkerHealth,
        journal_state: Callable[[], JournalState],
        on_notices: Callable[[list[WardenNotice]], None],
        on_lost: Callable[[], None],
        cgroup: str = "auto",
        ephemeral: bool = False,
    ) -> None:
        """`journal_state` returns the sum of the journal entries. `on_notices` gets the notices of
        the warden; `on_lost` is called when the warden is gone. `cgroup` is the setting of that
        name."""
        #: As configured, or as in an earlier start whose attempts are still running.
        self.identity = identity
        #: None while no warden is running.
        self.warden: WardenClient | None = None
        #: The warden was instructed to exit because the next session needs a new one.
        self.is_replacing = False
        self._folder = folder
        self._containment, self._cgroup = containment, cgroup
        self._health = health
        self._journal_state = journal_state
        self._on_notices = on_notices
        self._on_lost = on_lost
        self._is_ephemeral = ephemeral
        self._gone = asyncio.Event()
        self._silent_checks = 0

    async def start(self) -> None:
        """Connects to the running warden if the journal belongs to it, or starts a new one. Raises
        WardenFailed, OSError."""
        self._gone.clear()
        client = await WardenClient.attach(self._folder, self._on_notices, self._gone.set)
        if client is not None and not self._is_ours(client):
            await client.stop(0)
            client = None
        if client is None:
            slots = self.identity.slots
            client = await WardenClient.start(
                self._folder, slots, self._on_notices, self._gone.set,
                containment=self._containment, cgroup=self._cgroup, ephemeral=self._is_ephemeral,
            )  # fmt: skip
        self.warden, self.is_replacing = client, False
        self._hold_release()
        if client.definitions < DEFINITIONS_VERSION:
            log.warning(
                "the warden of an earlier release still runs attempts, so this worker takes no"
                " tasks that need the new one. To replace it, stop the worker without --detach,"
                " and start it again"
            )
        if client.containment == Subreaper.name:
            log.warning(
                "attempts are contained by a %s only: processes that they leave behind may be"
                " missed if the warden and its shims are killed at the same time; run"
                " `grampus doctor` to see how to get a better containment", Subreaper.name,
            )  # fmt: skip

    def _hold_release(self) -> None:
        """Keeps this worker's copy of Grampus for the attempts that will outlive it."""
        if self.warden is not None and (copy := kept_release.folder()):
            with suppress(OSError):  # `check` tries again.
                hold_for_warden(Path(copy), self.warden.instance, self._folder / LOCK)

    def _is_ours(self, client: WardenClient) -> bool:
        state = self._journal_state()
        if state.session is None or state.instance != client.instance or self.is_replacing:
            return False
        has_attempts = bool(client.running or state.launched or state.outbox)
        is_current = client.definitions >= DEFINITIONS_VERSION
        is_current = is_current and client.release == kept_release.folder()
        if not is_current and not has_attempts:
            return False  # An earlier release has started it, and its attempts are over.
        if client.definitions < OLDEST_DEFINITIONS:
            client.detach()
            raise WardenFailed(
                f"tasks that a Grampus from before {OLDEST_RELEASE} has started are still running"
                f" here. End them with `kill {client.pid}`, and start again. They then start over"
            )
        its = WorkerIdentity(state.name, state.group, client.slots)
        is_as_set = self._containment in ("auto", client.containment)
        if its == self.identity and is_as_set and client.cgroup in ("", self._cgroup):
            return True
        if not has_attempts:
            return False
        # Its attempts belong to a session with that identity, so the worker has to keep it.
        self.identity = its
        log.warning(
            "attempts of an earlier start are still running, so their settings stay in force until"
            " the next start: worker %s, group %s, %d slots, containment %s",
            *its, client.containment,
        )  # fmt: skip
        return True

    async def run(self) -> None:
        """Replaces the warden whenever it is gone, until cancelled."""
        while True:
            await self._gone.wait()
            self.warden = None
            self._on_lost()
            # The next warden is normally ready within a second, unless it has to wait for processes
            # that cannot be killed.
            loop = asyncio.get_running_loop()
            late = loop.call_later(MISSING_ALERT_DELAY_S, self._health.on_warden_missing)
            try:
                await self._replace()
            finally:
                late.cancel()

    async def _replace(self) -> None:
        """Tries to start a warden until it succeeds."""
        tries = 0
        while self.warden is None:
            try:
                await self.start()
            except (GrampusError, OSError) as error:
                log.error("the warden cannot be started, trying again: %s", error)
                self._health.on_warden_missing(str(error))
                await asyncio.sleep(START_RETRY_DELAYS_S[min(tries, len(START_RETRY_DELAYS_S) - 1)])
                tries += 1

    def check(self) -> None:
        """Reports a warden that hangs, and replaces it in the end. Call it once a second."""
        self._hold_release()
        warden = self.warden
        is_silent = warden is not None and warden.is_silent()
        self._silent_checks = self._silent_checks + 1 if is_silent else 0
        self._health.warden_hangs = self._silent_checks >= SILENT_CHECKS
        if warden is not None and self._silent_checks == HOPELESS_CHECKS:
            log.error("the warden hangs, so it is killed with its attempts, and replaced")
            warden.kill()

    def replace_if_unreachable(self, *, is_idle: bool) -> None:
        """Replaces an idle warden whose socket was deleted: the next worker couldn't find it."""
        if (
            self.warden is not None
            and is_idle
            and not self.is_replacing
            and self.warden.is_hidden()
        ):
            log.warning("the warden is replaced, because its socket was deleted")
            self.shut_down_warden()

    def send(self, request: WardenRequest, *, at_once: bool = False) -> None:
        """Sends a request to the warden. Does nothing if none is running."""
        if self.warden is not None:
            self.warden.send(request, at_once=at_once)

    def shut_down_warden(self) -> None:
        """Ends the warden, because it has used the numbers of the next session. `run` then starts
        another one."""
        self.is_replacing = True
        if self.warden is not None:
            self.warden.shut_down()

    async def stop(self, grace: int) -> None:
        """Ends the warden and its attempts, within `grace` ms."""
        if self.warden is not None and not self.warden.closed.is_set():
            try:
                await self.warden.stop(grace)
            except WardenFailed as error:
                log.error("%s", error)

    def detach(self) -> None:
        """Leaves the warden running without a worker."""
        if self.warden is not None:
            self.warden.detach()
