"""Records which requests to webhooks this server has refused, for `hook list` and `schedule ticks`.

Rule: anybody can send such a request, so refusals are counted in memory and written together: BURST
times at once, and then once in INTERVAL_S. A server that stops loses the counts of that time.
"""

from __future__ import annotations

import asyncio
import logging

from grampus.api.backend import Backend
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.errors import GrampusError, OutcomeUnknown
from grampus.ids import is_name
from grampus.ledger.topics.commands import RecordRefusals
from grampus.ledger.topics.hooks import MAX_HOOKS
from grampus.ledger.topics.queries import list_hooks

log = logging.getLogger("grampus.api")

BURST, INTERVAL_S = 30, 30.0
#: Maximum number of reasons for one hook that wait to be written. Others count as `_OTHER`.
_MAX_REASONS = 8
_OTHER = "refused for various reasons"
#: Maximum number of commands in one write. The others wait for the next.
_MAX_COMMANDS = 100


class RefusedDeliveries:
    """The refusals that are not written yet. Use it on the event loop."""

    def __init__(self) -> None:
        #: By hook and reason, the newest reason last: the count, and the wall time of the newest.
        self._waiting: dict[str, dict[str, tuple[int, int]]] = {}
        self._added = asyncio.Event()

    def add(self, hook: str, reason: str, at: int, *, exists: bool = True) -> None:
        """Counts a refusal. `exists` is False if the caller has not looked for the hook."""
        if exists or hook in self._waiting or (is_name(hook) and len(self._waiting) < MAX_HOOKS):
            self._count(hook, storable_reason(reason), 1, at)

    def _count(self, hook: str, reason: str, count: int, at: int) -> None:
        reasons = self._waiting.setdefault(hook, {})
        if reason not in reasons and len(reasons) >= _MAX_REASONS:
            reason = _OTHER
        before, earlier = reasons.pop(reason, (0, at))
        reasons[reason] = before + count, max(at, earlier)
        self._added.set()

    async def run(self, backend: Backend) -> None:
        """Writes the refusals until it is cancelled."""
        loop = asyncio.get_running_loop()
        #: Each write moves this time ahead by INTERVAL_S.
        paid_until = loop.time()
        while True:
            await self._added.wait()
            await asyncio.sleep(paid_until - (BURST - 1) * INTERVAL_S - loop.time())
            paid_until = max(paid_until, loop.time()) + INTERVAL_S
            try:
                await self._write(backend)
            except Exception:
                # A trace of refusals is not worth the API of this server.
                log.exception("refused requests to hooks could not be recorded")

    async def _write(self, backend: Backend) -> None:
        self._added.clear()
        known = {hook.name for hook in await backend.reads.query(list_hooks)}
        waiting, self._waiting = self._waiting, {}
        commands = [
            RecordRefusals(at, hook, count, reason)
            for hook, reasons in waiting.items()
            if hook in known
            for reason, (count, at) in reasons.items()
        ]
        now, later = commands[:_MAX_COMMANDS], commands[_MAX_COMMANDS:]
        try:
            if now:
                await backend.propose(*now)
        except OutcomeUnknown:
            # The cluster may have recorded them.
            for each in now:
                log.warning("hook %s refused %d requests: %s", each.hook, each.count, each.reason)
        except GrampusError:
            later = commands
        for each in later:
            self._count(each.hook, each.reason, each.count, each.at)
