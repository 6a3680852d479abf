"""Collects sampled requests, and writes them to files that the server stores (`server/records/`).

A request only appends to a list. If the disk or the server falls behind, samples are dropped.
"""

from __future__ import annotations

import asyncio
import os
import shutil
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from random import getrandbits

from msgspec import Raw, msgpack

from grampus.clock import Clock
from grampus.datasets.records.segments import Spooled, recorded_id
from grampus.domain.datasets.records import MAX_BODY_BYTES, SEGMENT_BYTES
from grampus.domain.workflow import Recording
from grampus.gateway.core.inference_id import BodyEnds
from grampus.gateway.core.request import Request
from grampus.gateway.unsaved_samples import SAVED, TAKEN, UnsavedSamples
from grampus.ledger.services.queries.views import EndpointView

INTERVAL_S = 1.0
#: The limits of what waits in memory and in files, and the room that is left for the server's log.
MAX_MEMORY_BYTES, MAX_SPOOL_BYTES, MIN_FREE_BYTES = 32 << 20, 256 << 20, 512 << 20
MAX_FILES = 10_000
_encode = msgpack.Encoder().encode


class Sample:
    """The bodies of an open request. One that gets too long becomes None."""

    __slots__ = ("ends", "id", "is_complete", "request", "response", "service", "settings")

    def __init__(self, service: str, settings: Recording) -> None:
        self.service, self.settings = service, settings
        self.request: bytearray | None = bytearray()
        self.response: bytearray | None = bytearray()
        self.is_complete = False
        #: The `id` in the body of a V2 request, or b"".
        self.id = b""
        #: What is left of a request that is too long.
        self.ends: BodyEnds | None = None

    def add_to_request(self, data: bytes) -> None:
        before, self.request = self.request, extend(self.request, data)
        if self.ends is not None:
            self.ends.add(data)
        elif self.request is None and before is not None:
            self.ends = BodyEnds(before + data)


def extend(body: bytearray | None, data: bytes) -> bytearray | None:
    if body is None or len(body) + len(data) > MAX_BODY_BYTES:
        return None
    body += data
    return body


@dataclass(slots=True)
class _Batch:
    service: str
    keep: int
    room: int
    records: list[Raw] = field(default_factory=list)
    times: list[int] = field(default_factory=list)


class Recorder:
    def __init__(self, folder: Path, clock: Clock) -> None:
        self._folder, self._now = folder, clock.now
        self._batches: list[_Batch] = []
        self._open: dict[str, _Batch] = {}
        self._bytes = 0
        self._dropped: Counter[str] = Counter()
        #: The thread's own count of the drops that no file has reported yet.
        self._unreported: Counter[str] = Counter()
        self._unsaved = UnsavedSamples(folder)
        self._dropped += self._unsaved.take_over()
        self._thread = ThreadPoolExecutor(1, "records")

    def add(
        self,
        sample: Sample,
        request: Request,
        id: bytes,
        status: int,
        took: float,
        view: EndpointView | None,
    ) -> None:
        """`took` is in s. `view` is the replica that has answered."""
        service, headers = sample.service, request.headers
        self._unsaved[service][TAKEN] += 1
        if self._bytes > MAX_MEMORY_BYTES:
            self._dropped[service] += 1
            return
        at = self._now() - int(took * 1000)
        path, _, query = request.target.partition(b"?")
        own_id = recorded_id(headers.whole_id or sample.id or id)
        # The fields of a `Record`. A tuple takes the bodies without a copy.
        data = _encode((
            at, took * 1000, own_id, view.model_text if view else "",
            view.version if view else 0,
            status, path, sample.request, sample.response, sample.is_complete, bool(query),
            headers.is_csv, headers.is_lenient, b"" if id == own_id else id,
        ))  # fmt: skip
        batch = self._open.get(service)
        if batch is None or batch.room < len(data):
            batch = _Batch(service, sample.settings.keep, SEGMENT_BYTES)
            self._open[service] = batch
            self._batches.append(batch)
        batch.records.append(Raw(data))
        batch.times.append(at)
        batch.room -= len(data)
        self._bytes += len(data)

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            if self._batches or self._dropped or self._unreported:
                await self.flush()

    async def flush(self) -> None:
        """It also waits for an earlier write."""
        self._dropped += self._unsaved.take_over()  # A predecessor may have died while draining.
        written = self._thread.submit(self._write_all, self._batches, self._dropped)
        self._batches, self._open, self._dropped, self._bytes = [], {}, Counter(), 0
        await asyncio.shield(asyncio.wrap_future(written))
        self._unsaved.release()

    def _write_all(self, batches: list[_Batch], dropped: Counter[str]) -> None:
        self._unreported.update(dropped)
        batches += [_Batch(service, 0, 0) for service in self._unreported]
        room = self._find_room() if batches else 0
        for batch in batches:
            data, times = msgpack.encode(batch.records), batch.times or [self._now()]
            name = Spooled(
                min(times), max(times), min(times) + batch.keep, len(batch.records),
                self._unreported.pop(batch.service, 0), getrandbits(48), batch.service,
            )  # fmt: skip
            if len(data) <= room and self._write(name, data):
                room -= len(data)
                if accounted := name.records + name.dropped:
                    self._unsaved[batch.service][SAVED] += accounted
            else:
                self._unreported[batch.service] = name.dropped + name.records

    def _find_room(self) -> int:
        with suppress(OSError):
            self._folder.mkdir(mode=0o700, exist_ok=True)
            room, names = MAX_SPOOL_BYTES, os.listdir(self._folder)
            if len(names) >= MAX_FILES:
                return 0
            for name in names:
                with suppress(FileNotFoundError):  # The server has just stored it.
                    room -= (self._folder / name).stat().st_size
            # A file that only reports drops has one byte.
            return max(1, min(room, shutil.disk_usage(self._folder).free - MIN_FREE_BYTES))
        return 0

    def _write(self, name: Spooled, data: bytes) -> bool:
        aside = self._folder / f".{name}"
        try:
            aside.write_bytes(data)
            aside.rename(self._folder / str(name))
        except OSError:
            with suppress(OSError):
                aside.unlink()
            return False
        return True
