"""Finds out by trying what workers can safely do with a store. Stores that call themselves
compatible with S3 differ in just these guarantees."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from grampus.domain.cluster.bucket import BucketUnavailable
from grampus.errors import Refused
from grampus.storage.blob_threads import on_blob_thread
from grampus.storage.bucket import MARKER, Bucket
from grampus.storage.bucket_http import BucketHttp, RequestFailed
from grampus.storage.bucket_multipart import Multipart
from grampus.storage.bucket_providers import ENCRYPTION, KMS_KEY

_RIGHT, _WRONG = b"Grampus tests signed URLs.\n", b"This must never be stored.\n"
#: With this header, a part is copied from any object that the server's key can read.
_COPY = "x-amz-copy-source"
_VERSIONING = (
    "the bucket has versioning, so deleted data still takes up space: add a lifecycle rule that"
    " expires noncurrent versions. To see that rule, the key needs s3:GetLifecycleConfiguration"
)


class Abilities(NamedTuple):
    """What workers may do directly."""

    reads: bool = False
    writes: bool = False
    #: Why they may not do both, or "".
    reason: str = ""
    #: For S3, also without `writes`: the leader aborts abandoned uploads with it.
    multipart: Multipart | None = None
    #: What else an admin should change, or "".
    advice: str = ""


async def probe(bucket: Bucket, http: BucketHttp, prefix: str) -> Abilities:
    """Writes only below `prefix`. Raises BucketUnavailable and RequestFailed in an outage."""
    found = await _find_abilities(bucket, http, prefix)
    with suppress(BucketUnavailable, RequestFailed, Refused):  # Advice must not cost an ability.
        if await _keeps_old_versions(bucket, http, prefix):
            return found._replace(advice=_VERSIONING)
    return found


async def _find_abilities(bucket: Bucket, http: BucketHttp, prefix: str) -> Abilities:
    is_folder = bucket.url.startswith("file://")
    if not bucket.options.direct_access:
        if is_folder:
            return Abilities(reason="a shared folder needs direct_access = true in bucket.toml")
        return Abilities(reason="bucket.toml sets direct_access = false")
    if is_folder:
        return Abilities(reads=True, writes=True)
    if reason := await _try_reading(bucket, http, f"{prefix}/{os.urandom(8).hex()}"):
        return Abilities(reason=reason)
    if not bucket.url.startswith("s3://"):
        return Abilities(reads=True, reason="direct uploads need the S3 API")
    if reason := _find_bypassed_variable(bucket):
        return Abilities(reads=True, reason=reason)
    try:
        multipart = await on_blob_thread(Multipart, bucket.url, bucket.options, http)
    except Refused as error:
        return Abilities(reads=True, reason=str(error))
    trial = _UploadTrial(bucket, multipart, http, f"{prefix}/{os.urandom(8).hex()}")
    reason = await trial.run()
    return Abilities(True, not reason, reason, multipart)


def _find_bypassed_variable(bucket: Bucket) -> str:
    """The servers' uploads follow these variables, but workers only follow the file."""
    config = bucket.options.config
    if ENCRYPTION not in config:
        variable, option = "AWS_SERVER_SIDE_ENCRYPTION", "encryption"
    elif KMS_KEY not in config:
        variable, option = "AWS_SSE_KMS_KEY_ID", "kms_key"
    else:
        return ""
    reason = f"direct uploads would bypass {variable}: set `{option}` in bucket.toml instead"
    return reason if os.environ.get(variable) else ""


async def _keeps_old_versions(bucket: Bucket, http: BucketHttp, prefix: str) -> bool:
    """Returns True if deleting an S3 object is likely to free no space."""
    if not bucket.url.startswith("s3://"):
        return False
    name = f"{prefix}/{os.urandom(8).hex()}"
    await bucket.put(name, _RIGHT)
    try:
        answer = await http.send("GET", await bucket.link(name), {}, ca=bucket.options.ca)
    finally:
        await bucket.delete(name)
    if not answer.is_versioned:
        return False
    multipart = await on_blob_thread(Multipart, bucket.url, bucket.options, http)
    return not await multipart.expires_old_versions()


async def _try_reading(bucket: Bucket, http: BucketHttp, name: str) -> str:
    await bucket.put(name, _RIGHT)
    try:
        url = await bucket.link(name)
        answer = await http.send("GET", url, {"range": "bytes=1-4"}, ca=bucket.options.ca)
    except BucketUnavailable as error:
        return f"the server can't sign URLs: {str(error).partition('unavailable: ')[2]}"
    except RequestFailed as error:
        if not error.is_refusal:
            raise
        return f"the store refuses signed URLs: {error}"
    finally:
        await bucket.delete(name)
    return "" if answer.body == _RIGHT[1:5] else "the store ignores ranges in signed requests"


class _UploadTrial:
    def __init__(self, bucket: Bucket, multipart: Multipart, http: BucketHttp, name: str) -> None:
        self._bucket, self._multipart, self._http, self._name = bucket, multipart, http, name
        self._id = ""
        #: The right that the present step needs.
        self._right = "s3:PutObject"

    async def run(self) -> str:
        """Returns why workers can't upload, or ""."""
        try:
            self._id = await self._multipart.begin(self._name)
            return await self._find_flaw()
        except RequestFailed as error:
            if not error.is_refusal:
                raise
            advice = f". The key needs {self._right}" if error.status == 403 else ""
            return f"the store refuses to begin, list or complete a signed upload: {error}{advice}"
        finally:
            with suppress(RequestFailed):
                if self._id:
                    await self._multipart.abort(self._name, self._id)
            await self._bucket.delete(self._name)

    async def _find_flaw(self) -> str:
        multipart, name = self._multipart, self._name
        self._right = "s3:ListBucketMultipartUploads"
        if self._id not in [each.id async for each in multipart.unfinished(name)]:
            return "the store doesn't list unfinished uploads, so nobody could clean them up"
        self._right = "s3:PutObject"
        copy = {_COPY: multipart.copy_source(MARKER)}
        if await self._accepts(_RIGHT, copy):
            multipart.pinned = {_COPY: ""}  # S3 itself refuses headers that aren't signed.
            multipart.pins_in_query = not await self._accepts(_RIGHT, {})
            if await self._accepts(_RIGHT, copy):
                return "the store would let workers copy any other object"
        if await self._accepts(_WRONG, {}):
            return "the store doesn't verify checksums"
        if await self._accepts(_WRONG, (await self._sign(_WRONG))[1]):
            return "the store doesn't verify signatures"
        url, headers = await self._sign(_RIGHT)
        answer = await self._http.send("PUT", url, headers, _RIGHT, ca=self._bucket.options.ca)
        await multipart.complete(name, self._id, [answer.etag])
        await self._accepts(_WRONG, {}, signed=_WRONG)
        if await self._bucket.size(name) != len(_RIGHT) or (
            await self._bucket.read(name, 0, len(_RIGHT)) != _RIGHT
        ):
            return "the store doesn't keep a completed upload unchanged"
        return ""

    async def _sign(self, content: bytes) -> tuple[str, dict[str, str]]:
        md5 = hashlib.md5(content, usedforsecurity=False).digest()
        return await self._multipart.sign_part(self._name, self._id, 1, len(content), md5)

    async def _accepts(self, body: bytes, more: Mapping[str, str], signed: bytes = _RIGHT) -> bool:
        """Sends a part with the URL for `signed`, and `more` in place of its headers."""
        url, headers = await self._sign(signed)
        try:
            await self._http.send("PUT", url, {**headers, **more}, body, ca=self._bucket.options.ca)
        except RequestFailed as error:
            if not error.is_refusal:
                raise
            return False
        return True
