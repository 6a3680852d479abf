"""What a running client has learned about the servers of its cluster.

A client says where its connection leads, and a server that it has reached directly responds with
the addresses of all members (`api/http/server_list.py`).
A learned address gets the token only if it is checked like the address that has named it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from urllib.parse import urlsplit

from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.domain.scalars.loopback import is_local_host
from grampus.errors import UsageError
from grampus.http_client.address import Address

#: Header of a response with HOST:PORT of each server, separated by commas.
SERVERS_HEADER = "Grampus-Servers"
MAX_SERVERS = 32
#: After this time in ms, the same list is checked again, and a client that only reads a stream
#: asks for a new one.
MAX_AGE_MS = 5_000


class KnownServers:
    """A client shares it with its copies, in any thread."""

    def __init__(self, find: Callable[[Sequence[str]], Sequence[Address]]) -> None:
        """`find` returns these URLs with the tokens that they would get if they were given."""
        self._find = find
        self._clock = SystemClock()
        #: The members of the cluster that may get the token. Replaced, and never changed in place.
        self.addresses: tuple[Address, ...] = ()
        self._named = ""
        #: When the list was last checked or asked for, in ms since boot.
        self._checked_at = 0

    def on_named(self, named: str, by: Address) -> None:
        """Handles the header of a response from `by`, which may be empty."""
        if not named or (named == self._named and not self._is_old()):
            return
        scheme = urlsplit(by.url).scheme
        urls = [f"{scheme}://{each.strip()}" for each in named.split(",")[:MAX_SERVERS]]
        self.addresses = tuple(replace(by, url=url) for url in urls if self._is_trusted(url, by))
        self._named, self._checked_at = named, self._clock.ticks()

    def take_turn_to_ask(self) -> bool:
        """Returns True, to one caller, if servers name each other but haven't lately."""
        if not (self._named and self._is_old()):
            return False
        self._checked_at = self._clock.ticks()
        return True

    def _is_old(self) -> bool:
        return self._clock.ticks() - self._checked_at > MAX_AGE_MS

    def _is_trusted(self, url: str, by: Address) -> bool:
        """With TLS, the handshake checks the server against the same authority. Without it, only a
        port of this machine counts, and only if it would get the same token had it been given."""
        try:
            parts = urlsplit(url)
            if not (parts.hostname and parts.port):
                return False
            if parts.scheme == "https":
                return True
            return is_local_host(parts.hostname) and any(
                each.token == by.token for each in self._find([url])
            )
        except (ValueError, UsageError):
            return False
