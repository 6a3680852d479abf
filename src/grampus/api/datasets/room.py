"""Makes old versions expire before an upload is refused for lack of room."""

from __future__ import annotations

import asyncio

from grampus.api.backend import Backend
from grampus.api.notes.note_room import require_spare
from grampus.ledger.datasets.early_expiry import next_early_expiries
from grampus.ledger.datasets.expiry import next_expiries
from grampus.ledger.outputs.released import has_releases

#: For how many seconds an upload waits until the servers have removed released parts. They may keep
#: those for a minute, and clients wait for two.
WAIT_S = 90
#: Partitions are released in pieces. Retention takes care of those beyond this many.
MAX_ROUNDS = 100


async def require_dataset_room(backend: Backend, size: int) -> None:
    """Raises Refused if `size` more bytes would reach into the reserve of a server's disk."""
    if await _has_room(backend, size):
        return
    query, now = backend.reads.query, backend.clock.now()
    await _expire(backend, now)
    for early in await query(next_early_expiries, now):
        await backend.propose(early)
    await _expire(backend, now)
    for _ in range(WAIT_S if await query(has_releases, backend.clock.now()) else 0):
        await asyncio.sleep(1)
        if await _has_room(backend, size):
            return
    await require_spare(backend, size)


async def _expire(backend: Backend, now: int) -> None:
    for _ in range(MAX_ROUNDS):
        if not (expiries := await backend.reads.query(next_expiries, now)):
            return
        for expiry in expiries:
            await backend.propose(expiry)


async def _has_room(backend: Backend, size: int) -> bool:
    _, spare = await backend.blobs.least_spare_bytes()
    return size <= spare
