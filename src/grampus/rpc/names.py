"""Looks up the names of other nodes, and keeps their last addresses until new ones arrive.

Certificates identify the nodes, so an old address is harmless. Each look-up has a thread of its
own: a slow disk may keep the pool busy, and a dead name server must not delay the exit.
"""

from __future__ import annotations

import asyncio
import socket
import threading
import time
from collections.abc import Collection
from contextlib import suppress

from grampus.rpc.address import CannotResolve, addresses_in, is_number

#: How long after its start a look-up is awaited if the name has addresses, and if it has none.
FRESH_S, FIRST_S = 0.05, 30.0
SLOW_S = 2.0
#: How often `trouble` repeats a look-up, and for how long it reports a name that isn't needed.
RECHECK_S = 30.0
MAX_NAMES, MAX_TROUBLE = 256, 300


class _Name:
    """Times come from `time.monotonic`."""

    def __init__(self, host: str) -> None:
        self.host = host
        self.numbers: list[str] = []
        #: About the last look-up that has ended.
        self.error, self.was_slow, self.is_unknown = "", False, False
        self.is_pending = False
        self.asked_at = self.needed_at = -RECHECK_S
        self._waiting: set[tuple[asyncio.AbstractEventLoop, asyncio.Event]] = set()

    def refresh(self) -> None:
        if self.is_pending:
            return
        self.is_pending, self.asked_at = True, time.monotonic()
        try:
            threading.Thread(target=self._look_up, name="look-up", daemon=True).start()
        except RuntimeError as error:
            self.is_pending, self.error = False, str(error)

    def _look_up(self) -> None:
        try:
            found = socket.getaddrinfo(self.host, None, 0, socket.SOCK_STREAM)
            self.numbers, self.error, self.is_unknown = addresses_in(found), "", False
        except (OSError, ValueError) as error:
            self.error = str(error)
            self.is_unknown = getattr(error, "errno", None) != socket.EAI_AGAIN
        self.was_slow = time.monotonic() - self.asked_at > SLOW_S
        self.is_pending = False
        for loop, ended in self._waiting.copy():
            with suppress(RuntimeError):  # The loop has just closed.
                loop.call_soon_threadsafe(ended.set)

    async def wait(self, seconds: float) -> None:
        """Waits until the look-up has ended, or has taken so long."""
        ended = asyncio.Event()
        waiter = asyncio.get_running_loop(), ended
        self._waiting.add(waiter)
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(self.asked_at + seconds - time.monotonic()):
                    if self.is_pending:
                        await ended.wait()
        finally:
            self._waiting.discard(waiter)

    def trouble(self, now: float) -> str:
        if self.was_slow or (self.is_pending and now - self.asked_at > SLOW_S):
            return f"looking up {self.host} takes more than {SLOW_S:g} s"
        # A name in --join may well be gone by now.
        is_needed = now - self.needed_at < RECHECK_S
        if self.error and (is_needed or (self.numbers and not self.is_unknown)):
            return f"looking up {self.host} fails: {self.error}"
        return ""


class Names:
    def __init__(self) -> None:
        self._names: dict[str, _Name] = {}

    def expect(self, host: str) -> None:
        """Looks up a name in the background, so that a failover doesn't have to wait for it."""
        if not is_number(host) and host not in self._names:
            self._entry(host).refresh()

    async def addresses(self, host: str, patience_s: float = FIRST_S) -> list[str]:
        """Returns the IP addresses of `host`, IPv4 first. Raises CannotResolve."""
        if is_number(host):
            return [host]
        name = self._entry(host)
        name.needed_at = time.monotonic()
        name.refresh()
        if not name.was_slow:
            await name.wait(FRESH_S if name.numbers else patience_s)
        if not name.numbers:
            why = name.error or "the name servers haven't answered yet"
            raise CannotResolve(f"the host {host!r} has no address: {why}")
        return name.numbers

    def trouble(self, hosts: Collection[str]) -> str:
        """Returns what is wrong with their look-ups, or "". Call it regularly: it repeats them."""
        now = time.monotonic()
        names = [self._names[host] for host in hosts if host in self._names]
        for name in names:
            if now - name.asked_at > RECHECK_S:
                name.refresh()
        return next(filter(None, (name.trouble(now) for name in names)), "")[:MAX_TROUBLE]

    def _entry(self, host: str) -> _Name:
        if host not in self._names and len(self._names) >= MAX_NAMES:
            del self._names[min(self._names.values(), key=lambda name: name.needed_at).host]
        return self._names.setdefault(host, _Name(host))


#: The names that this process has looked up.
NAMES = Names()
