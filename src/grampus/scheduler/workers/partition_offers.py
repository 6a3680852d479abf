"""Turns the partitions in a report into the commands that precede it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable

import msgspec
from msgspec.structs import replace

from grampus.clock import Clock
from grampus.domain.datasets.partitions import decode_changes
from grampus.domain.datasets.versions import PartitionedChange
from grampus.domain.run import AttemptState
from grampus.errors import NotFound
from grampus.ledger.datasets.commands import OfferPartitions, StagePartitions, in_pieces
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.apply.datasets.partition_stages import attempt_stage
from grampus.protocol import Report

#: A list within the limits of names, partitions and blobs is shorter.
MAX_LIST_BYTES = 32 * 1024**2
#: How long fetching a list may take, in seconds.
FETCH_S = 60


def make_offer(
    now: int, report: Report, change: PartitionedChange, data: bytes
) -> list[StagePartitions | OfferPartitions]:
    """An invalid list gives no commands, so the ledger fails the attempt."""
    try:
        changes = decode_changes(data)
    except msgspec.DecodeError:
        return []
    name, attempt = change.dataset, (report.session, report.n)
    return [
        *(StagePartitions(now, name, attempt_stage(*attempt), x) for x in in_pieces(changes)),
        OfferPartitions(now, *attempt, name, len(changes), change.depth, change.added),
    ]


async def offer_long_lists(
    proposer: Proposer,
    clock: Clock,
    open_blob: Callable[[str], AsyncIterator[bytes]],
    report: Report,
) -> Report:
    """Proposes the lists that are blobs, one piece at a time. Returns the report as it counts.
    Raises GrampusError or TimeoutError if it has to be sent again."""
    for change in report.partitioned:
        if change.changes.data is not None:
            continue
        try:
            data = await _fetch(open_blob(change.changes.hash))
        except NotFound:
            error = f"the list of what it has written to dataset {change.dataset} was lost"
            return replace(report, state=AttemptState.FAILED, error=error, output=None)
        for command in await asyncio.to_thread(make_offer, clock.now(), report, change, data):
            await proposer.propose(command)
    return report


async def _fetch(pieces: AsyncIterator[bytes]) -> bytes:
    data = bytearray()
    async with asyncio.timeout(FETCH_S):
        async for piece in pieces:
            data += piece
            if len(data) > MAX_LIST_BYTES:
                return b""
    return bytes(data)
