"""Manages S3 multipart uploads whose parts somebody else sends.

obstore neither reveals the ID of an upload nor signs headers, so botocore signs these requests.
"""

from __future__ import annotations

import asyncio
import base64
import os
from collections.abc import AsyncIterator, Mapping, Sequence
from datetime import datetime
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode
from xml.etree import ElementTree
from xml.sax.saxutils import escape

from grampus.errors import Refused
from grampus.storage.bucket import LINK_S, LOOKUP_TIMEOUT_S
from grampus.storage.bucket_http import BucketHttp, RequestFailed
from grampus.storage.bucket_providers import ENCRYPTION, KMS_KEY, BucketOptions

#: Like obstore, botocore must not read the profiles in `~/.aws`.
_NO_PROFILES = {
    "profile": (None, None, None, None),
    "config_file": (None, None, os.devnull, None),
    "credentials_file": (None, None, os.devnull, None),
}
_ENCRYPTION = {
    ENCRYPTION: "x-amz-server-side-encryption",
    KMS_KEY: "x-amz-server-side-encryption-aws-kms-key-id",
}


class Unfinished(NamedTuple):
    name: str
    id: str
    #: In ms, by the bucket's clock. None if the store doesn't say.
    begun: int | None


class Multipart:
    """Every coroutine raises RequestFailed."""

    def __init__(self, url: str, options: BucketOptions, http: BucketHttp) -> None:
        """It blocks. Raises Refused if botocore isn't installed."""
        try:
            from botocore import auth, awsrequest, credentials, exceptions
        except ImportError:
            raise Refused(
                "botocore isn't installed: run pip install '.[bucket]' in a checkout of Grampus, on"
                " every server"
            ) from None
        self._signer, self._request = auth.S3SigV4QueryAuth, awsrequest.AWSRequest
        self._errors = exceptions.BotoCoreError, exceptions.ClientError, OSError, ValueError
        self._options, self._http, config = options, http, options.config
        bucket, _, prefix = url.removeprefix("s3://").partition("/")
        self._bucket, self._prefix = bucket, f"{prefix}/" if prefix else ""
        self._endpoint = config["endpoint"].rstrip("/")
        self._root = "" if config["virtual_hosted_style_request"] == "true" else f"/{bucket}"
        self._keys: Any = None
        if options.has_own_keys:
            self._keys = credentials.Credentials(
                config["access_key_id"], config["secret_access_key"], config.get("session_token")
            )
        #: More headers that the signature of a part covers. Set by the probe.
        self.pinned: dict[str, str] = {}
        #: True if they are in the URL, and aren't sent. MinIO refuses even an empty copy source.
        self.pins_in_query = False

    async def begin(self, name: str) -> str:
        """Returns the ID of a new upload."""
        config = self._options.config
        headers = {header: config[key] for key, header in _ENCRYPTION.items() if key in config}
        answer = await self._call("POST", name, {"uploads": ""}, headers=headers)
        if id := answer.findtext("{*}UploadId"):
            return id
        raise RequestFailed("it returned no ID for the upload")

    async def sign_part(
        self, name: str, id: str, part: int, size: int, md5: bytes
    ) -> tuple[str, dict[str, str]]:
        """Returns the URL and the headers with which only these bytes can be sent."""
        checksum = base64.b64encode(md5).decode()
        headers = {"content-length": str(size), "content-md5": checksum}
        query = {"partNumber": str(part), "uploadId": id}
        signed = headers | self.pinned
        if self.pins_in_query:
            return await self._sign("PUT", name, query | self.pinned, signed), headers
        return await self._sign("PUT", name, query, signed), signed

    async def complete(self, name: str, id: str, etags: Sequence[str]) -> None:
        parts = "".join(
            f"<Part><PartNumber>{number}</PartNumber><ETag>{escape(etag)}</ETag></Part>"
            for number, etag in enumerate(etags, 1)
        )
        body = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()
        # S3 sends the status before it knows the outcome.
        if (await self._call("POST", name, {"uploadId": id}, body)).tag.endswith("Error"):
            raise RequestFailed("it failed to complete the upload")

    async def abort(self, name: str, id: str) -> None:
        try:
            await self._call("DELETE", name, {"uploadId": id})
        except RequestFailed as error:
            if error.status != 404:
                raise

    async def unfinished(self, prefix: str) -> AsyncIterator[Unfinished]:
        after: dict[str, str] = {}
        while True:
            query = {"uploads": "", "prefix": self._prefix + prefix, **after}
            page = await self._call("GET", None, query)
            for each in page.iterfind("{*}Upload"):
                name = each.findtext("{*}Key", "").removeprefix(self._prefix)
                if name.startswith(prefix):
                    begun = _milliseconds(each.findtext("{*}Initiated", ""))
                    yield Unfinished(name, each.findtext("{*}UploadId", ""), begun)
            following = {
                "key-marker": page.findtext("{*}NextKeyMarker", ""),
                "upload-id-marker": page.findtext("{*}NextUploadIdMarker", ""),
            }
            if page.findtext("{*}IsTruncated") != "true" or following == after:
                return
            after = following

    async def expires_old_versions(self) -> bool:
        """Returns True if a lifecycle rule that the key may read does so for all our objects."""
        try:
            rules = await self._call("GET", None, {"lifecycle": ""})
        except RequestFailed as error:
            if not error.is_refusal:
                raise
            return False
        return any(
            rule.findtext("{*}Status") == "Enabled"
            and rule.find("{*}NoncurrentVersionExpiration") is not None
            and rule.find(".//{*}Tag") is None
            and self._prefix.startswith(rule.findtext(".//{*}Prefix", ""))
            for rule in rules.iterfind("{*}Rule")
        )

    def copy_source(self, name: str) -> str:
        """Returns how the header `x-amz-copy-source` names an object."""
        return quote(f"/{self._bucket}/{self._prefix}{name}")

    async def _call(
        self,
        method: str,
        name: str | None,
        query: Mapping[str, str],
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
    ) -> ElementTree.Element:
        url = await self._sign(method, name, query, headers or {})
        answer = await self._http.send(method, url, headers or {}, body, ca=self._options.ca)
        try:
            return ElementTree.fromstring(answer.body.strip() or b"<Empty/>")
        except ElementTree.ParseError:
            raise RequestFailed("its response isn't XML") from None

    async def _sign(
        self, method: str, name: str | None, query: Mapping[str, str], headers: Mapping[str, str]
    ) -> str:
        path = self._root + ("" if name is None else f"/{quote(self._prefix + name)}")
        # botocore would sign an empty path as it is, but the store receives "/".
        url = f"{self._endpoint}{path or '/'}?{urlencode(query)}"
        request = self._request(method, url, dict(headers))
        keys = self._keys if self._options.has_own_keys else await self._role_keys()
        self._signer(keys, "s3", self._options.config["region"], LINK_S).add_auth(request)
        return str(request.url)

    async def _role_keys(self) -> Any:
        def current() -> Any:
            from botocore.session import Session

            if self._keys is None:
                session = Session(_NO_PROFILES)
                session.set_config_variable("region", self._options.config["region"])
                self._keys = session.get_credentials()
            return self._keys and self._keys.get_frozen_credentials()

        try:
            async with asyncio.timeout(LOOKUP_TIMEOUT_S):
                keys = await asyncio.to_thread(current)
        except self._errors:
            keys = None
        if keys is None:
            raise RequestFailed("the server can't get the credentials of its role")
        return keys


def _milliseconds(time: str) -> int | None:
    try:
        return int(datetime.fromisoformat(time).timestamp() * 1000)
    except ValueError:
        return None
