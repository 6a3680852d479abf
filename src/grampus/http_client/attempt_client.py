"""The client with which an attempt reaches the servers of its cluster.

While the worker has no leader either, a request waits. The lease is its deadline, because the
warden ends the attempt then. If the worker has a leader, the lease never runs out, so a request
that still fails gives up after PATIENCE_S.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from pathlib import Path
from typing import Any, ClassVar, TypeVar

from msgspec.structs import replace

from grampus.errors import (
    GrampusError,
    Lagging,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    ServerUnreachable,
)
from grampus.http_client.address import Address
from grampus.http_client.contact import CONTACT_VARIABLE, read_contact
from grampus.http_client.transport import Transport
from grampus.http_client.writes import ClusterTime

T = TypeVar("T")

#: The timeout of one try, over all servers.
TIMEOUT_S = 30.0
PATIENCE_S = 120.0
#: After this long, the task's log says what it is waiting for.
_NOTICE_S = 10.0


def attempt_addresses(environ: Mapping[str, str] = os.environ) -> list[Address]:
    """Returns the servers, or none if this process is not part of an attempt with a credential."""
    credential, authority = environ.get("GRAMPUS_API_CREDENTIAL"), environ.get("GRAMPUS_CA")
    urls = environ.get("GRAMPUS_API", "").split(",") if credential else []
    return [Address(url, credential, Path(authority) if authority else None) for url in urls if url]


@lru_cache(maxsize=1)
def _time_at(address: Address) -> ClusterTime:
    """The clients of an attempt share it, because most of them send only one request."""
    return ClusterTime()


class AttemptClient(Transport):
    """Repeats requests through an outage, and learns of new servers from the worker. Each thread
    needs its own. Close it after use."""

    #: The server that has last answered this process. New clients try it first.
    _last_url: ClassVar[str] = ""

    def __init__(self, environ: Mapping[str, str] = os.environ, *, waits: bool = True) -> None:
        """Pass `waits=False` if you have something better to do during an outage. Raises
        ServerUnreachable if this process has no credential."""
        self._given = attempt_addresses(environ)
        if not self._given:
            raise ServerUnreachable("this attempt has no server to connect to")
        super().__init__(self._given, TIMEOUT_S)
        self._time = _time_at(self._given[0])
        self._contact_file, self._waits = environ.get(CONTACT_VARIABLE, ""), waits
        self._learn_servers()

    @property
    def addresses(self) -> list[Address]:
        return list(self._order.addresses)

    def download(self, path: str, file: Path, *more: Any, **options: Any) -> int:
        return self.patiently(partial(super().download, path, file, *more, **options))

    def patiently(self, send: Callable[[], T], *, idempotent: bool = True) -> T:
        """Calls `send` until it succeeds, fails for good, or waiting is of no use."""
        begun = time.monotonic()
        deadline, pause, has_told = None, 0.05, False
        while True:
            try:
                self._learn_servers()
                return send()
            except GrampusError as error:
                if not (self._waits and is_outage(error, idempotent=idempotent)):
                    raise
                now = time.monotonic()
                if deadline is None or read_contact(self._contact_file).is_lost:
                    deadline = now + PATIENCE_S
                if now > deadline:
                    raise
                if not has_told and now - begun > _NOTICE_S:
                    has_told = True
                    with suppress(OSError, ValueError):
                        print(f"grampus: waiting for the cluster: {error}", file=sys.stderr)
            time.sleep(pause)
            pause = min(2 * pause, 1)

    def _learn_servers(self) -> None:
        named = (replace(self._given[0], url=url) for url in read_contact(self._contact_file).urls)
        known = dict.fromkeys([*self._given, *named])
        self._order.addresses = sorted(known, key=lambda address: address.url != self._last_url)

    def prefer(self, address: Address) -> None:
        super().prefer(address)
        AttemptClient._last_url = address.url

    def demote_first(self) -> None:
        super().demote_first()
        AttemptClient._last_url = self.address.url

    def _unreachable(self, tried: Sequence[str]) -> ServerUnreachable:
        """Leaves out the advice, because a task doesn't choose its servers."""
        return ServerUnreachable(f"no server responds ({'; '.join(tried)})")


def is_outage(error: GrampusError, *, idempotent: bool = True) -> bool:
    """Returns True if the request may succeed later, and it is safe to send it again."""
    # A plain GrampusError is a status of 500 or more.
    if isinstance(error, OutcomeUnknown) or type(error) is GrampusError:
        return idempotent
    return isinstance(error, ServerUnreachable | Overloaded | NotLeader | Lagging)
