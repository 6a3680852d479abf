"""Lists and downloads the files of one commit of a repository on the hub.

`huggingface_hub` can't resume a file in a later command, so ordinary files are downloaded here.
`library.py` has what is left to it.
"""

from __future__ import annotations

import contextlib
import hashlib
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

import httpx
import msgspec
from msgspec import Struct

from grampus.errors import InvalidInput, Problem, Refused, ServerUnreachable
from grampus.sdk.models.hub import library
from grampus.sdk.models.hub.address import HubAddress
from grampus.system.user_folders import home_folder

ENDPOINT = "https://huggingface.co"
#: How long the hub may be silent, in s. A mirror may have to fetch a large file first.
TIMEOUT_S = 300.0
#: How often in a row a download may break off without progress.
MAX_TRIES = 3
_COMMIT = re.compile(r"[0-9a-f]{40}")
_NO_TOKEN = "HF_HUB_DISABLE_IMPLICIT_TOKEN"
_LOG_IN = "set HF_TOKEN to a token of your account, or run `hf auth login`"


class _LargeFile(Struct):
    sha256: str = ""


class _Sibling(Struct):
    rfilename: str
    size: int | None = None
    lfs: _LargeFile | None = None


class _Listing(Struct):
    sha: str
    siblings: list[_Sibling]
    pipeline_tag: str | None = None


class HubFile(NamedTuple):
    path: str
    #: None if the hub doesn't say, as some mirrors don't.
    size: int | None
    sha256: str


class Commit(NamedTuple):
    #: Its revision is the hash of the commit.
    address: HubAddress
    files: dict[str, HubFile]
    task: str


class Hub:
    """Use it in a `with` block. The methods raise InvalidInput, Refused and ServerUnreachable."""

    def __init__(self, environ: Mapping[str, str]) -> None:
        self._endpoint = (environ.get("HF_ENDPOINT") or ENDPOINT).rstrip("/")
        self._token = ""
        self._log_in = _LOG_IN
        if environ.get(_NO_TOKEN, "").upper() in ("1", "ON", "YES", "TRUE"):
            self._log_in = f"unset {_NO_TOKEN} and {_LOG_IN}"
        headers = {"Accept-Encoding": "identity"}
        self._http = httpx.Client(
            headers=headers, follow_redirects=True, timeout=httpx.Timeout(TIMEOUT_S, connect=15)
        )

    def __enter__(self) -> Hub:
        return self

    def __exit__(self, *_: object) -> None:
        self._http.close()

    def resolve(self, address: HubAddress) -> Commit:
        """Returns the commit that a revision names now."""
        revision = quote(address.revision, safe="")
        url = f"{self._endpoint}/api/models/{address.repository}/revision/{revision}?blobs=true"
        with self._request("GET", url, address) as response:
            content = response.read()
        try:
            listing = msgspec.json.decode(content, type=_Listing)
        except msgspec.DecodeError as error:
            raise Refused(f"{self._endpoint} doesn't answer like the hub: {error}") from error
        if not _COMMIT.fullmatch(listing.sha):
            raise Refused(f"{self._endpoint} names no commit for {address}")
        files = {
            each.rfilename: HubFile(each.rfilename, each.size, each.lfs.sha256 if each.lfs else "")
            for each in listing.siblings
        }
        return Commit(address._replace(revision=listing.sha), files, listing.pipeline_tag or "")

    def size_of(self, commit: Commit, file: HubFile) -> int:
        if file.size is not None:
            return file.size
        with self._request("HEAD", self._url(commit, file), commit.address) as response:
            return int(response.headers.get("content-length", 0))

    def download(
        self, commit: Commit, file: HubFile, target: Path, on_size: Callable[[int], None]
    ) -> None:
        """Downloads a file, or the rest of it. `on_size` gets how many bytes are there."""
        partial = target.with_name(f".{target.name}.part")
        partial.parent.mkdir(parents=True, exist_ok=True)
        if self.size_of(commit, file) > library.MAX_HTTP_BYTES:
            scratch = target.with_name(".large")
            library.download(self._endpoint, commit.address, file.path, scratch).replace(partial)
            on_size(partial.stat().st_size)
        else:
            self._complete(commit, file, partial, on_size)
        if not _is_whole(file, partial):
            partial.unlink()
            raise Refused(f"{file.path} arrived damaged. To retry, run the same command again")
        partial.replace(target)

    def _complete(
        self, commit: Commit, file: HubFile, partial: Path, on_size: Callable[[int], None]
    ) -> None:
        partial.touch()
        tries = 0
        while True:
            before = partial.stat().st_size
            try:
                return self._continue(commit, file, partial, on_size)
            except ServerUnreachable:
                tries = 1 if partial.stat().st_size > before else tries + 1
                if tries == MAX_TRIES:
                    raise

    def _continue(
        self, commit: Commit, file: HubFile, partial: Path, on_size: Callable[[int], None]
    ) -> None:
        done = partial.stat().st_size
        headers = {"Range": f"bytes={done}-"} if done else {}
        with self._request("GET", self._url(commit, file), commit.address, headers) as response:
            if response.status_code == httpx.codes.REQUESTED_RANGE_NOT_SATISFIABLE:
                return
            is_rest = response.status_code == httpx.codes.PARTIAL_CONTENT
            with partial.open("ab" if is_rest else "wb") as out:
                for piece in response.iter_bytes():
                    out.write(piece)
                    on_size(out.tell())

    def _url(self, commit: Commit, file: HubFile) -> str:
        repository, revision, _ = commit.address
        return f"{self._endpoint}/{repository}/resolve/{revision}/{quote(file.path)}"

    @contextlib.contextmanager
    def _request(
        self, method: str, url: str, address: HubAddress, headers: Mapping[str, str] | None = None
    ) -> Iterator[httpx.Response]:
        try:
            for may_wait in (True, False):
                sent = {**(headers or {}), **self._authorize()}
                with self._http.stream(method, url, headers=sent) as response:
                    if response.status_code != httpx.codes.TOO_MANY_REQUESTS or not may_wait:
                        self._check(response, address)
                        yield response
                        return
                library.wait_for_rate_limit(url, sent, TIMEOUT_S)
        except httpx.HTTPError as error:
            raise ServerUnreachable(
                f"the download from {self._endpoint} failed: {error or type(error).__name__}. To"
                " resume, run the same command again"
            ) from error

    def _authorize(self) -> dict[str, str]:
        """A token can expire between two files. httpx drops it on a redirect to another host."""
        self._token = library.get_token()
        return {"Authorization": f"Bearer {self._token}"} if self._token else {}

    def _check(self, response: httpx.Response, address: HubAddress) -> None:
        status, code = response.status_code, response.headers.get("x-error-code", "")
        if status < 400 or status == httpx.codes.REQUESTED_RANGE_NOT_SATISFIABLE:
            return
        if status == httpx.codes.TOO_MANY_REQUESTS or status >= 500:
            text = f"{self._endpoint} answered {status}. To resume, run the same command later"
            raise ServerUnreachable(text)
        page = f"{self._endpoint}/{address.repository}"
        if code == "GatedRepo" and self._token:
            text = f"is gated, and your token has no access: request it at {page}"
        elif code == "GatedRepo":
            text = f"is gated: accept its terms at {page}, then {self._log_in}"
        elif code == "RevisionNotFound":
            text = f"the repository has no branch, tag or commit {address.revision}"
        elif self._token:
            text = f"doesn't exist, or your token has no access to it (the hub answered {status})"
        else:
            text = f"doesn't exist, or needs a token (the hub answered {status}): {self._log_in}"
        if self._token and status == httpx.codes.UNAUTHORIZED:
            text += ". The token may have expired"
        raise InvalidInput([Problem(text, str(address))])


def _is_whole(file: HubFile, path: Path) -> bool:
    if file.size is not None and path.stat().st_size != file.size:
        return False
    if not file.sha256:
        return True
    with path.open("rb") as data:
        return hashlib.file_digest(data, "sha256").hexdigest() == file.sha256


def cache_folder(environ: Mapping[str, str]) -> Path:
    return Path(environ.get("XDG_CACHE_HOME") or (home_folder(environ) or Path()) / ".cache")
