"""The headers that limit how many requests a replica gets at once. This module does no I/O.

A gateway counts only its own requests. So in a cluster the relay beside the replica enforces the
limit for all gateways together. It lets a surplus request wait as long as the gateway allows, and
then sends it back, so that the gateway can try another replica.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

#: Header in the answer of a relay whose attempt has no room. The request has reached no service.
BUSY = b"Grampus-Busy"
#: How long a request waits at a relay, in s. A gateway prefers other replicas for as long.
BUSY_FOR_S = 0.25
_LIMIT = b"grampus-limit"
#: Header in every answer of a model server: how many requests it can work on at once.
_CONCURRENCY = re.compile(rb"\r\nGrampus-Concurrency: (\d{1,9})\r\n")


class Limit(NamedTuple):
    """What a gateway tells a relay with a request that counts towards the limit."""

    concurrency: int
    #: How long the request may wait at the relay, in s.
    patience: float


def write_limit(limit: Limit) -> bytes:
    return b"Grampus-Limit: %d %d\r\n" % (limit.concurrency, limit.patience * 1000)


def read_limit(headers: Iterable[tuple[bytes, bytes]]) -> Limit | None:
    for name, value in headers:
        if name.lower() == _LIMIT:
            concurrency, _, ms = value.strip().partition(b" ")
            if concurrency.isdigit() and ms.isdigit() and len(value) < 30:
                return Limit(int(concurrency), int(ms) / 1000)
    return None


def read_concurrency(head: bytes) -> int:
    """Returns the concurrency that an answer announces, or 0. Replicas that were started by an
    earlier release announce none, and queue the requests themselves."""
    found = _CONCURRENCY.search(head)
    return 0 if found is None else int(found[1])
