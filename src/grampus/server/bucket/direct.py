"""Gives workers links to the bucket in place of blobs, and records what they have uploaded.

A response without a link makes the worker use the servers.
"""

from __future__ import annotations

import asyncio
import hashlib
import re
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

from msgspec.structs import replace

from grampus.domain.cluster.bucket import SMALL_BYTES, BucketUnavailable
from grampus.domain.run import BLOB_LIMIT
from grampus.domain.values.tail import MAX_TAIL_BYTES, Tail
from grampus.errors import GrampusError, Refused
from grampus.ledger.bucket.commands import UNUSED_MS, RecordUpload, ReportDetour
from grampus.ledger.bucket.queries import Setting, read_detours, read_setting
from grampus.protocol import BlobPiece, GetBlob, HasBlob, PutBlob
from grampus.protocol.direct import UPLOAD_PART_BYTES, BucketLink, Direct, Upload
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.server.bucket.blobs import TieredBlobs
from grampus.server.bucket.probe import Abilities, probe
from grampus.server.bucket.transfers import Transfers
from grampus.storage.bucket import LOOKUP_TIMEOUT_S, Bucket, unavailable
from grampus.storage.bucket_http import BucketHttp, RequestFailed
from grampus.storage.bucket_multipart import Multipart

#: Time until the next probe, in ms: if workers may do everything, if not, and after an outage.
_PASSED_MS, _FAILED_MS, _OUTAGE_MS = 24 * 3_600_000, 600_000, 10_000
#: An unchanged problem of a worker is recorded again after this time, in ms.
_REPORT_MS = 3_600_000
_NO_TAIL = Tail(0, "")


class Access(NamedTuple):
    setting: Setting
    bucket: Bucket
    abilities: Abilities


class DirectAccess:
    """Knows what workers may do with the current bucket, and which of them can't."""

    def __init__(self, transfers: Transfers) -> None:
        self._transfers, self._http = transfers, BucketHttp()
        self._probed: Access | None = None
        self._due = 0
        self._probing = asyncio.Lock()
        #: The problems that this server has recorded lately, by worker, and since when.
        self._reported: dict[str, str] = {}
        self._reported_since = 0
        #: When this server first saw those unfinished uploads whose age the store doesn't tell.
        self._first_seen: dict[str, int] = {}

    async def find(self, setting: Setting, *, may_repeat: bool = False) -> Access:
        """Probes the store if the setting or `bucket.toml` has changed, and with `may_repeat` also
        if the last probe is old. Raises BucketUnavailable."""
        transfers = self._transfers
        bucket = await transfers.connect(setting.url)

        def known() -> Access | None:
            last = self._probed
            is_same = last and (last.bucket, last.setting.generation) == (
                bucket,
                setting.generation,
            )
            return last if is_same else None

        if (access := known()) and not may_repeat:
            return access
        async with self._probing:
            if (access := known()) and transfers.clock.ticks() < self._due:
                return access
            try:
                async with asyncio.timeout(LOOKUP_TIMEOUT_S):
                    found = await probe(bucket, self._http, f"{transfers.history}/checks")
                wait = _PASSED_MS if found.writes and not found.advice else _FAILED_MS
            except (BucketUnavailable, RequestFailed, TimeoutError) as error:
                reason = f"the test of signed URLs failed: {str(error) or 'it took too long'}"
                found, wait = access.abilities if access else Abilities(reason=reason), _OUTAGE_MS
            self._probed, self._due = Access(setting, bucket, found), transfers.clock.ticks() + wait
            return self._probed

    async def check(self, setting: Setting) -> None:
        if setting.active:
            await self.find(setting, may_repeat=True)

    async def report(self, worker: str, problem: str) -> None:
        """Records a worker's problem, or that it has none, unless that is known."""
        transfers = self._transfers
        if transfers.clock.ticks() - self._reported_since > _REPORT_MS:
            self._reported, self._reported_since = {}, transfers.clock.ticks()
        problem = "".join(filter(str.isprintable, problem[:300]))
        if self._reported.get(worker) != problem:
            now = transfers.clock.now()
            if problem or worker in await transfers.query(read_detours, now):
                await transfers.commit(ReportDetour(now, worker, problem))
            self._reported[worker] = problem

    async def abort_abandoned(self, setting: Setting) -> None:
        """Deletes the parts of uploads that began more than a day ago."""
        if not setting.active or not (multipart := (await self.find(setting)).abilities.multipart):
            return
        now, first_seen = self._transfers.clock.now(), dict[str, int]()
        try:
            for each in [each async for each in multipart.unfinished(self._transfers.prefix)]:
                begun = first_seen[each.id] = each.begun or self._first_seen.get(each.id, now)
                if begun < now - UNUSED_MS:
                    await multipart.abort(each.name, each.id)
        except RequestFailed as error:
            if not error.is_refusal:  # Otherwise, the probe keeps workers from uploading.
                raise unavailable(setting.url, str(error)) from None
        self._first_seen = first_seen

    async def aclose(self) -> None:
        await self._http.close()


class DirectBlobHandler(BlobHandler):
    def __init__(self, transfers: Transfers, blobs: TieredBlobs, direct: DirectAccess) -> None:
        super().__init__(transfers.local, peers=blobs, bucket=blobs)
        self._transfers, self._direct = transfers, direct

    async def answer(
        self, message: HasBlob | GetBlob | PutBlob, worker: str = "", now: int = 0
    ) -> BlobPiece:
        if isinstance(message, PutBlob) or message.direct is None:
            return await super().answer(message, worker, now)
        hash, asked = message.hash, message.direct
        # A worker only offers a small blob, with its size, if that belongs to a partition.
        is_small = not asked.size and 0 <= self._transfers.local.size(hash) <= SMALL_BYTES
        if is_small and not await self._transfers.find(hash):
            return await super().answer(message, worker, now)
        if not (access := await self._access(worker, asked)):
            return await super().answer(message, worker, now)
        if isinstance(message, GetBlob):
            link = await self._link(access, hash, asked)
            return link or await super().answer(message, worker, now)
        if not access.abilities.writes or not 0 < asked.size <= BLOB_LIMIT:
            return await super().answer(message, worker, now)
        try:
            if asked.upload is not None:
                if (piece := await self._continue(access, hash, asked, asked.upload)) is not None:
                    return piece
            found = await super().answer(message, worker, now)
            # Only a server may replace an object that is recorded, but missing.
            if found.size >= 0 or asked.upload or await self._transfers.find(hash):
                return found
            return replace(found, link=await self._begin(access, hash))
        except RequestFailed as error:
            raise unavailable(access.setting.url, str(error)) from None

    async def _access(self, worker: str, asked: Direct) -> Access | None:
        if (setting := await self._transfers.query(read_setting)) is None or not setting.active:
            return None
        try:
            access = await self._direct.find(setting)
        except BucketUnavailable:
            return None
        if access.abilities.reads:
            with suppress(GrampusError):  # The worker repeats its problem in each request.
                await self._direct.report(worker, asked.problem)
        return None if asked.is_paused or not access.abilities.reads else access

    async def _link(self, access: Access, hash: str, asked: Direct) -> BlobPiece | None:
        if stored := await self._transfers.find(hash):
            with suppress(BucketUnavailable):  # This server may have a copy.
                url = await access.bucket.link(stored.name)
                return BlobPiece(stored.size, link=_with_ca(BucketLink(url), access, asked))
        return None

    async def _begin(self, access: Access, hash: str) -> BucketLink | None:
        await access.bucket.require_marker()
        name = self._transfers.new_name(hash)
        if multipart := access.abilities.multipart:
            try:
                return BucketLink("", upload=Upload(name, await multipart.begin(name)))
            except RequestFailed as error:
                if not error.is_refusal:
                    raise
                return None
        await access.bucket.make_folder(self._transfers.prefix)
        return BucketLink(await access.bucket.link(name), upload=Upload(name, ""))

    async def _continue(
        self, access: Access, hash: str, asked: Direct, upload: Upload
    ) -> BlobPiece | None:
        """Returns None if this upload is of no use."""
        start = re.escape(f"{self._transfers.prefix}{hash}.")
        if not re.fullmatch(start + "[0-9a-f]{16}", upload.name):
            return None  # It began before a restore.
        if asked.etags is not None:
            is_recorded = await self._finish(access, hash, asked, upload)
            return BlobPiece(asked.size) if is_recorded else None
        size = min(asked.size - (asked.part - 1) * UPLOAD_PART_BYTES, UPLOAD_PART_BYTES)
        if not (multipart := access.abilities.multipart) or not upload.id:
            return None
        if asked.part < 1 or size < 1 or len(asked.md5) != 16:
            raise Refused(f"the blob {hash} has no part {asked.part} with such a checksum")
        url, headers = await multipart.sign_part(
            upload.name, upload.id, asked.part, size, asked.md5
        )
        return BlobPiece(-1, link=_with_ca(BucketLink(url, headers), access, asked))

    async def _finish(self, access: Access, hash: str, asked: Direct, upload: Upload) -> bool:
        """Completes an upload and records it. It can be repeated, also by another leader."""
        transfers, bucket, multipart = self._transfers, access.bucket, access.abilities.multipart
        stored = await transfers.find(hash)
        if stored and stored.name != upload.name:
            is_needless = await transfers.holds(access.setting, stored)
            if is_needless or await transfers.find(hash):
                await _discard(multipart, upload)
                return False
        elif stored and await transfers.exists(access.setting, stored):
            multipart = None
        if multipart and upload.id and asked.etags:
            try:
                await multipart.complete(upload.name, upload.id, asked.etags)
            except RequestFailed as error:
                if not error.is_refusal:  # Otherwise, an earlier request may have completed it.
                    raise
        if await bucket.size(upload.name) != asked.size or not await bucket.can_read(upload.name):
            return False
        now, generation = transfers.clock.now(), access.setting.generation
        tail = asked.tail or _NO_TAIL
        if not 0 < tail.size <= min(asked.size, MAX_TAIL_BYTES) or len(tail.hash) != 64:
            tail = _NO_TAIL
        return await transfers.try_commit(
            RecordUpload(now, generation, hash, upload.name, asked.size, tail.size, tail.hash)
        )


def _with_ca(link: BucketLink, access: Access, asked: Direct) -> BucketLink:
    ca = access.bucket.options.ca
    return replace(link, has_same_ca=True) if asked.ca_hash == _hash(ca) else replace(link, ca=ca)


@lru_cache(maxsize=1)
def _hash(ca: bytes) -> bytes:
    return hashlib.sha256(ca).digest()


async def _discard(multipart: Multipart | None, upload: Upload) -> None:
    if multipart and upload.id:
        with suppress(RequestFailed):  # `abort_abandoned` tries again.
            await multipart.abort(upload.name, upload.id)
