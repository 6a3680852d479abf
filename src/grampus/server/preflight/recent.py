"""Collects the requests that the gateways of all servers keep in memory."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from grampus.datasets.records.segments import Record, read_record, split_segment
from grampus.errors import GrampusError
from grampus.ledger.services.queries.preflights import Preflight
from grampus.protocol import GetRecentRequests, Message, RecentRequests
from grampus.server.task_logs.receiver import LogPeers

TIMEOUT_S = 10.0


async def gather_recent(
    read_own: Callable[[GetRecentRequests], Awaitable[Message]],
    peers: LogPeers | None,
    preflight: Preflight,
) -> list[Record]:
    """Leaves out the servers that don't answer."""
    asked = GetRecentRequests(preflight.service)
    requests = [read_own(asked)]
    if peers is not None:
        requests += [peers.request(id, asked, TIMEOUT_S) for id in peers.connected()]
    return [record for found in await asyncio.gather(*map(_read, requests)) for record in found]


async def _read(request: Awaitable[Message]) -> list[Record]:
    try:
        answer = await request
    except (GrampusError, TimeoutError):
        return []
    if not (isinstance(answer, RecentRequests) and answer.records):
        return []
    return [read_record(each) for each in split_segment(answer.records)]
