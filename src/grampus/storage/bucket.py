"""Reads and writes objects in S3, GCS, Azure or a shared folder. It is the only user of obstore."""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager, suppress
from datetime import timedelta
from pathlib import Path
from typing import Any, NamedTuple

from grampus.domain.cluster.bucket import SMALL_BYTES, BucketUnavailable
from grampus.errors import Refused
from grampus.storage.blob_threads import on_blob_thread
from grampus.storage.bucket_access import SECRET_OPTIONS
from grampus.storage.bucket_providers import BucketOptions

#: Size of one request. S3 allows 10,000 parts, which is then enough for the largest blob.
PART_BYTES = 8 << 20
#: Number of requests that one transfer makes at a time.
PARALLEL_PARTS = 4
#: How long the bucket may take to say whether an object exists, in seconds.
LOOKUP_TIMEOUT_S = 20.0
#: How long a signed URL is valid, in seconds. It allows for a server's clock that is a bit behind.
LINK_S = 900
#: Most requests give up within seconds, so that an outage shows at once.
_BRIEF_RETRIES = {"max_retries": 4, "retry_timeout": timedelta(seconds=150)}
#: A part of an upload outlasts throttling, because its failure discards all other parts. A retry
#: isn't signed again, and credentials may have only five minutes left.
_UPLOAD_RETRIES = {"max_retries": 1000, "retry_timeout": timedelta(minutes=4)}
#: A missing object and a missing bucket give the same error. This object tells them apart.
MARKER = "grampus-bucket"
_MARKER_TEXT = b"Grampus stores data here. Don't delete this object.\n"
#: What to do about a refusal, by the store's error code or by the status.
_ADVICE = {
    "RequestTimeTooSkewed": "Synchronize the clocks of the servers and the store",
    "ExpiredToken": "Replace the keys and session_token in bucket.toml, or use instance_role",
    "InvalidAccessKeyId": "Check access_key_id in bucket.toml",
    "SignatureDoesNotMatch": (
        "Check secret_access_key in bucket.toml, and that no proxy changes the Host header"
    ),
    "413": (
        "Let the proxy in front of the store accept requests of 32 MB (in nginx, set"
        " client_max_body_size)"
    ),
}


def unavailable(url: str, reason: str) -> BucketUnavailable:
    return BucketUnavailable(f"the bucket {url} is unavailable: {reason}")


class Listed(NamedTuple):
    name: str
    size: int
    #: In ms, by the bucket's clock.
    modified: int


class Bucket:
    """Every method raises BucketUnavailable."""

    def __init__(self, url: str, options: BucketOptions) -> None:
        """`options` come from `read_options`. Raises Refused if obstore isn't installed."""
        try:
            from obstore import exceptions, store
        except ImportError:
            raise Refused(
                "obstore isn't installed: run pip install '.[bucket]' in a checkout of Grampus, on"
                " every server"
            ) from None
        self.url, self.options = url, options
        self._errors = (exceptions.BaseError, OSError, ValueError)
        scheme, _, location = url.partition("://")
        self._folder = Path(location) if scheme == "file" else None
        self._store: Any
        self._upload_store: Any
        with self._explained():
            if self._folder is not None:
                self._store = self._upload_store = store.LocalStore(self._folder)
                return
            kinds: dict[str, Any] = {
                "s3": store.S3Store,
                "gs": store.GCSStore,
                "az": store.AzureStore,
            }
            name, _, prefix = location.partition("/")
            arguments = {"prefix": prefix or None, **_store_arguments(options)}
            self._store = kinds[scheme](name, retry_config=_BRIEF_RETRIES, **arguments)
            self._upload_store = kinds[scheme](name, retry_config=_UPLOAD_RETRIES, **arguments)

    async def check(self, prefix: str) -> None:
        """Writes, reads, lists and deletes an object below `prefix`. It is as large as the
        smallest blob in a bucket, which is more than many proxies accept."""
        name = f"{prefix}/{os.urandom(8).hex()}"
        with self._explained():
            async with asyncio.timeout(LOOKUP_TIMEOUT_S):
                await self.put(name, bytes(SMALL_BYTES + 1))
                try:
                    await self.read(name, 0, 1)
                    await self.sizes(prefix)
                finally:
                    await self.delete(name)

    async def mark(self) -> None:
        await self.put(MARKER, _MARKER_TEXT)

    async def require_marker(self) -> None:
        if await self._size(MARKER) < 0:
            raise unavailable(
                self.url,
                f"it doesn't exist, or has lost the object {MARKER}. If it was emptied for good,"
                f" run: grampus cluster storage set {self.url}",
            )

    async def size(self, name: str) -> int:
        """Returns the size of an object, or -1 if the bucket works and doesn't have it."""
        if (size := await self._size(name)) < 0:
            await self.require_marker()
            return await self._size(name)  # The bucket may have come back in between.
        return size

    async def _size(self, name: str) -> int:
        with self._explained(), suppress(FileNotFoundError):
            async with asyncio.timeout(LOOKUP_TIMEOUT_S):
                return await self._head(name)
        return -1

    async def _head(self, name: str) -> int:
        """The response to HEAD has no body, so a GET has to find out why it was refused."""
        try:
            return int((await self._store.head_async(name))["size"])
        except self._errors as refusal:
            if re.search(r"status code: 40[013]", str(refusal)):
                try:
                    await self._store.get_range_async(name, start=0, end=1)
                except self._errors as error:
                    if "<Code>" in str(error) and not isinstance(error, FileNotFoundError):
                        raise
            raise

    async def put(self, name: str, content: Path | bytes | AsyncIterator[bytes]) -> None:
        """Returns when the object is durable. A file or a stream waits out throttling."""
        store = self._store if isinstance(content, bytes) else self._upload_store
        with self._explained():
            await store.put_async(
                name, content, chunk_size=PART_BYTES, max_concurrency=PARALLEL_PARTS
            )
            if self._folder is not None:
                await on_blob_thread(_sync_with_parents, self._folder, Path(name))

    async def read(self, name: str, offset: int, size: int) -> memoryview:
        """Returns the part at `offset` of an object that has `size` bytes, without copying it."""
        end = min(offset + PART_BYTES, size)
        with self._explained():
            return memoryview(await self._store.get_range_async(name, start=offset, end=end))

    def pieces(self, name: str, size: int) -> Iterator[bytes]:
        """Yields the content of an object. It blocks."""
        for offset in range(0, size, PART_BYTES):
            with self._explained():
                part = self._store.get_range(name, start=offset, end=min(offset + PART_BYTES, size))
            yield bytes(part)

    async def link(self, name: str) -> str:
        """Returns a URL that lets anybody read an object for LINK_S, or a file URL for a folder."""
        if self._folder is not None:
            return f"file://{self._folder / name}"
        from obstore import sign_async

        with self._explained():
            async with asyncio.timeout(LOOKUP_TIMEOUT_S):
                return str(await sign_async(self._store, "GET", name, timedelta(seconds=LINK_S)))

    async def make_folder(self, prefix: str) -> None:
        """Prepares a shared folder for the files that workers write below `prefix`."""
        if (root := self._folder) is not None:
            with self._explained():
                await on_blob_thread((root / prefix).mkdir, parents=True, exist_ok=True)
                await on_blob_thread(_sync_with_parents, root, Path(prefix))

    async def can_read(self, name: str) -> bool:
        """A file in a shared folder may belong to a worker's user alone."""
        return self._folder is None or await on_blob_thread(os.access, self._folder / name, os.R_OK)

    async def pages(self, prefix: str, page_size: int) -> AsyncIterator[list[Listed]]:
        with self._explained():
            async for page in self._store.list(prefix, chunk_size=page_size):
                yield [
                    Listed(
                        each["path"], each["size"], int(each["last_modified"].timestamp() * 1000)
                    )
                    for each in page
                ]

    async def sizes(self, prefix: str) -> dict[str, int]:
        """Returns the size of each object below `prefix`, by name."""
        return {each.name: each.size async for page in self.pages(prefix, 1000) for each in page}

    async def delete(self, name: str) -> None:
        with self._explained(), suppress(FileNotFoundError):
            await self._store.delete_async(name)

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except TimeoutError:
            raise unavailable(self.url, "it didn't respond in time") from None
        except self._errors as error:
            text = str(error)
            for secret in filter(None, map(self.options.config.get, SECRET_OPTIONS)):
                text = text.replace(secret, "***")
            raise unavailable(self.url, _summarize(text)) from None


def create_folder(url: str, options: BucketOptions) -> None:
    """Creates the folder of a `file://` URL if its parent or the shared folder exists. Raises
    Refused."""
    if not url.startswith("file://"):
        return
    folder, shared = Path(url.removeprefix("file://")), Path(options.config["shared_folder"])
    try:
        if folder == shared and shared.parent.is_dir():
            shared = shared.parent
        if not shared.is_dir():
            raise Refused(f"the shared_folder {shared} doesn't exist: mount or create it")
        if not folder.is_dir():
            folder.mkdir(parents=True, exist_ok=True)
            _sync_with_parents(shared, folder.relative_to(shared))
    except OSError as error:
        raise Refused(f"{folder} can't be created: {error.strerror}") from None


def _store_arguments(options: BucketOptions) -> dict[str, Any]:
    config = options.config
    # These replace all client options from the environment, such as AWS_PROXY_URL.
    client: dict[str, Any] = {
        "allow_http": (options.endpoint or "").startswith("http://"),
        "timeout": "120s",
    }
    if options.ca:
        client["root_certificate"] = options.ca
    arguments: dict[str, Any] = {"config": config, "client_options": client}
    if options.has_own_keys:
        arguments["credential_provider"] = lambda: {
            "access_key_id": config["access_key_id"],
            "secret_access_key": config["secret_access_key"],
            "token": config.get("session_token"),
            "expires_at": None,
        }
    return arguments


def _summarize(error: str) -> str:
    """Returns the cause from one of obstore's errors, which fill a screen. The result omits the
    queries of URLs, which can contain signatures."""
    headline, _, details = error.partition("\n\nDebug source")
    code = re.search(r"<Code>(\w+)</Code>", headline)
    status = re.search(r"status code: (\d{3})([ A-Za-z]*)", headline)
    if code or status:
        number, phrase = status.groups() if status else ("", "")
        name = code[1] if code else phrase.strip()
        response = f"{number} {name}".strip()
        fix = _ADVICE.get(name) or _ADVICE.get(number)
        return f"it responded with {response}. {fix}" if fix else f"it responded with {response}"
    if problem := re.search(r"InvalidCertificate\(\s*(?:Other\(\s*OtherError\(\s*)?(\w+)", details):
        advice = (
            ". If a private authority signed it, set ca in bucket.toml to that authority's file"
        )
        is_unknown = problem[1] == "UnknownIssuer"
        return f"its certificate isn't trusted ({problem[1]}){advice if is_unknown else ''}"
    if cause := re.search(r'message: "([^"?]+)"', details):
        return cause[1]
    return " ".join(re.sub(r"\?\S+", "", headline).split())[:400]


def _sync_with_parents(folder: Path, name: Path) -> None:
    """obstore doesn't sync the files that it writes."""
    for each in (name, *name.parents):
        fd = os.open(folder / each, os.O_RDONLY)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)
