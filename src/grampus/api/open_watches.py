"""Limits the watches of a server's API: their number, so that they leave connections for other
requests, and the memory of those that are blocked, because their clients don't read."""

from __future__ import annotations

from collections import Counter
from typing import Protocol

from grampus.domain.access.shares import describe_account, share_of
from grampus.domain.health.crowding import Usage, usage_of
from grampus.errors import Overloaded
from grampus.rpc.file_limits import MANY_FILES, file_limit

MAX_WATCHES = 4_096
#: What a server takes if it may open few files.
_FEWEST = 256
#: Maximum size of the chunks of all blocked watches. One that they share counts once.
MAX_BLOCKED_BYTES = 4 * 1024 * 1024


class Blocked(Protocol):
    account: str

    def cut_off(self) -> None:
        """Ends the watch, and calls `release`."""


def watch_limit() -> int:
    return MAX_WATCHES if file_limit() >= MANY_FILES else _FEWEST


class OpenWatches:
    def __init__(self) -> None:
        #: The number of watches of each account that has any.
        self.by_account = Counter[str]()
        self._count = 0
        #: The blocked watches of each account with their chunks, the oldest first.
        self._blocked: dict[str, dict[Blocked, bytes]] = {}
        #: How many of them hold each chunk, by its `id`.
        self._holders = Counter[int]()
        self.blocked_bytes = 0

    def __len__(self) -> int:
        return self._count

    def usage(self) -> Usage:
        return usage_of("watches", watch_limit(), self.by_account)

    def check_room(self, account: str) -> None:
        """Raises Overloaded if there are too many watches."""
        limit, held = watch_limit(), self.by_account[account]
        if account and held >= (share := share_of(limit, self._count - held)):
            text = (
                f"this server has no room for more watches of {describe_account(account)}, whose"
                f" share is {share}: close some, or use another server"
            )
        elif self._count >= limit:
            text = f"{limit} watches are open at this server, which is its limit: use another one"
        else:
            return
        if limit < MAX_WATCHES:
            text += (
                f". To allow {MAX_WATCHES}, raise its limit of open files to {MANY_FILES}"
                " (`ulimit -n`, or `LimitNOFILE` with systemd), and restart it"
            )
        raise Overloaded(text, retry_after=5)

    def count(self, account: str, change: int) -> None:
        self._count += change
        self.by_account[account] += change
        if not self.by_account[account]:
            del self.by_account[account]

    def hold(self, watch: Blocked, chunk: bytes) -> None:
        """Makes room at the cost of the account with the most blocked watches."""
        self._blocked.setdefault(watch.account, {})[watch] = chunk
        self._holders[id(chunk)] += 1
        if self._holders[id(chunk)] == 1:
            self.blocked_bytes += len(chunk)
        while self.blocked_bytes > MAX_BLOCKED_BYTES:
            most = max(self._blocked.values(), key=len)
            next(iter(most)).cut_off()

    def release(self, watch: Blocked) -> None:
        blocked = self._blocked.get(watch.account, {})
        if (chunk := blocked.pop(watch, None)) is None:
            return
        if not blocked:
            del self._blocked[watch.account]
        self._holders[id(chunk)] -= 1
        if not self._holders[id(chunk)]:
            del self._holders[id(chunk)]
            self.blocked_bytes -= len(chunk)
