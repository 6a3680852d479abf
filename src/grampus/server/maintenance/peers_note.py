"""Records the leader's `--peers` in the ledger, where `cluster restore` finds them."""

from __future__ import annotations

import asyncio

from grampus.clock import Clock
from grampus.ledger.proposer import Proposer
from grampus.ledger.restores.commands import NotePeers
from grampus.ledger.restores.queries import read_peers
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.proposing import propose_or_refuse

RETRY_S = 1.0


async def note_peers(
    reads: RunReaders, proposer: Proposer, clock: Clock, peers: tuple[str, ...]
) -> None:
    """Returns when the ledger has these peers."""
    while await reads.query_with_retries(lambda queries: read_peers(queries.database)) != peers:
        await propose_or_refuse(proposer, [NotePeers(clock.now(), peers)], RETRY_S)
        await asyncio.sleep(RETRY_S)
