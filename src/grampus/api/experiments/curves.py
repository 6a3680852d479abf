"""Moves the metrics streams of ended attempts into blobs, which outlive runs and are backed up."""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress

from grampus.api.backend import Backend
from grampus.api.experiments.journal import write_blob
from grampus.errors import GrampusError, NotFound
from grampus.ids import content_hash
from grampus.ledger.experiments import queries
from grampus.ledger.experiments.commands import DropCurves, KeepCurves, Stage
from grampus.protocol import LogChunk, ReadLog

#: How long to wait for a worker that has the only copy of a stream, in ms.
PATIENCE_MS = 86_400_000
_PIECE_BYTES = 256 * 1024


async def keep_curves(backend: Backend) -> None:
    """Stores the streams that can be read now."""
    silent: set[int] = set()
    skipped = 0
    while True:
        attempts = await backend.reads.query(queries.list_curves, Stage.REPORTED, skipped)
        kept, small = [], {}
        for each in attempts:
            stream = None if each.session in silent else await _read_stream(backend, each)
            if stream is None:
                silent.add(each.session)
                if backend.clock.now() < each.ended + PATIENCE_MS:
                    skipped += 1
                    continue
            hash = ""
            if stream and len(stream) < _PIECE_BYTES // 4:
                hash = content_hash(stream)
                small[hash] = stream
            elif stream:
                hash = await write_blob(backend, stream)
            kept.append(((each.session, each.n), hash))
        if small:
            await backend.blobs.put_many(small)
        if kept:
            await backend.propose(KeepCurves(backend.clock.now(), tuple(kept)))
            await backend.barrier()
        if len(attempts) < queries.PAGE:
            return


async def _read_stream(backend: Backend, of: queries.Curves) -> bytes | None:
    """Returns None if the stream can't be read to its end now."""
    pieces, offset = [], 0
    while True:
        asked = ReadLog(
            of.session, of.n, of.run, of.task, of.attempt, "metrics", offset, _PIECE_BYTES
        )
        try:
            chunk = await backend.read_log(asked)
        except NotFound:
            return b""
        except GrampusError:
            return None
        pieces.append(b"\n" + chunk.data if chunk.skipped else chunk.data)
        offset = chunk.offset + len(chunk.data)
        if chunk.end:
            return b"".join(pieces)
        if not chunk.data:
            return None


async def drop_curves(backend: Backend, before: int) -> None:
    while attempts := await backend.reads.query(queries.list_expired_curves, before):
        await backend.propose(DropCurves(backend.clock.now(), tuple(attempts)))
        await backend.barrier()


async def read_log_or_blob(backend: Backend, request: ReadLog) -> LogChunk:
    """Reads a log. A metrics stream that its worker can't provide comes from its blob."""
    key = request.session, request.n
    hash = (
        await backend.reads.query(queries.find_stream, key) if request.stream == "metrics" else ""
    )
    if not hash:
        return await backend.read_log(request)
    with suppress(GrampusError):
        if (chunk := await backend.read_log(request)).size:
            return chunk
    with await backend.blobs.open_file(hash) as file:
        size = file.seek(0, os.SEEK_END)
        offset = file.seek(min(request.offset, size))
        data = await asyncio.to_thread(file.read, request.limit)
    return LogChunk(offset, data, offset + len(data) == size, size=size)
