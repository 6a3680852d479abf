"""Turns failed requests into exceptions: problem documents of servers, and connections that fail.

Every exception is a `GrampusError` whose text says what happened and what to do.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from typing import NoReturn
from urllib.parse import urlsplit

import msgspec

from grampus.errors import (
    Compacted,
    ConditionFailed,
    Forbidden,
    GrampusError,
    InvalidInput,
    Lagging,
    LockLost,
    NoQuorum,
    NotFound,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    Problem,
    ProtocolError,
    Refused,
    ServerUnreachable,
    SessionUnknown,
    TooLarge,
    Unauthorized,
    VersionMismatch,
    WrongCluster,
    WrongHistory,
)
from grampus.http_client.address import Address
from grampus.http_client.connections import ExchangeFailed, NotConnected, Response, TimedOut

#: Advice for a request of which it is unknown whether it was carried out.
_CHECK_FIRST = "check whether it was, before you repeat it"


class _Current(msgspec.Struct):
    mod_revision: int


class _ProblemDocument(msgspec.Struct):
    """A problem document of RFC 9457, with the members that servers add."""

    type: str = ""
    title: str = ""
    detail: str = ""
    problems: list[Problem] | None = None
    #: Of `precondition-failed`: the key as it is; None when there is none.
    current: _Current | None = None
    #: Of `compacted`: the first revision that can still be watched. Of `upload-offset`: the first
    #: byte that is missing.
    first: int = 0
    #: The text of an error of the Open Inference Protocol, which has no other members.
    error: str = ""
    #: Of `missing-files`: hashes of parts that the server does not have yet.
    missing: list[str] = []

    @property
    def kind(self) -> str:
        """The last part of the type: `no-quorum` of `urn:grampus:problem:no-quorum`."""
        return self.type.rpartition(":")[2]


class MissingFiles(Refused):
    """The server does not have all files yet. Nothing happened: upload them, then try again."""

    def __init__(self, message: str, missing: Sequence[str]) -> None:
        #: Hashes of the parts that are missing.
        self.missing = frozenset(missing)
        super().__init__(message)


class RefusedParts(Refused):
    """The server has refused a request because of some of its parts. Nothing happened."""

    def __init__(self, message: str, problems: Sequence[Problem]) -> None:
        self.problems = tuple(problems)
        super().__init__(message)


class BodyTimedOut(Refused):
    """The server has stopped waiting for the rest of a request. Nothing happened."""


class UploadBehind(Refused):
    """The server has only the first `offset` bytes of an upload."""

    def __init__(self, message: str, offset: int) -> None:
        self.offset = offset
        super().__init__(message)


def raise_problem(response: Response) -> NoReturn:
    """Raises the exception that the problem document of `response` describes."""
    try:
        document = msgspec.json.decode(response.content, type=_ProblemDocument)
    except msgspec.DecodeError:
        document = _ProblemDocument()
    status = response.status_code
    text = document.detail or document.title or document.error
    if status == 413 and not text:
        text = (
            "a proxy in front of the server refused the upload as too large. In nginx, set"
            " `client_max_body_size 0`"
        )
    text = text or f"the server returned {status} without a reason"
    if error := _specific_error(document, text):
        raise error
    if document.kind == "wrong-history":
        history, _, revision = response.headers.get("Grampus-Seen", "").rpartition(":")
        raise WrongHistory(text, history, int(revision) if revision.isdecimal() else 0)
    if status == 401:
        if re.search("grampus (token create|login|user add)", text):
            raise Unauthorized(text)
        raise Unauthorized(
            f"{text}\nthe token is read from --token-file, GRAMPUS_TOKEN, or the file that a node "
            "of this user writes"
        )
    if status == 408:
        raise BodyTimedOut(text)
    if status == 404:
        raise NotFound(text)
    if status in (400, 413, 415, 422):
        raise InvalidInput(document.problems or [Problem(text)])
    if status in (429, 503):
        raise Overloaded(text, _retry_after(response))
    if 400 <= status < 500:
        raise RefusedParts(text, document.problems) if document.problems else Refused(text)
    if status == 504:
        raise OutcomeUnknown(f"{text}\nthe request may have been carried out\n{_CHECK_FIRST}")
    if status >= 500:
        raise GrampusError(f"the server failed: {text}")
    raise ProtocolError(f"the server returned {status}: is that address a Grampus server?")


def _specific_error(document: _ProblemDocument, text: str) -> GrampusError | None:
    """Returns the error of a problem type that has its own class, for any HTTP status. Returns None
    for other types."""
    match document.kind:
        case "too-large":
            return TooLarge(text)
        case "precondition-failed" | "precondition-required":
            current = document.current
            return ConditionFailed(text, 0 if current is None else current.mod_revision)
        case "upload-offset":
            return UploadBehind(text, document.first)
        case "compacted":
            return Compacted(text, document.first)
        case "session-unknown":
            return SessionUnknown(text)
        case "lock-lost":
            return LockLost(text)
        case "forbidden":
            return Forbidden(text)
        case "lagging":
            return Lagging(text)
        case "not-leader":
            return NotLeader(text)
        case "wrong-cluster":
            return WrongCluster(text)
        case "version-mismatch":
            return VersionMismatch(text)
        case "no-quorum":
            return NoQuorum(text)
        case "missing-files":
            return MissingFiles(text, document.missing)
    return None


def _retry_after(response: Response) -> int:
    """Returns the header Retry-After in seconds, or 1 when it is missing or no number."""
    text = response.headers.get("Retry-After", "")
    return int(text) if text.isascii() and text.isdigit() and len(text) < 6 else 1


def unreachable_error(tried: Sequence[str]) -> ServerUnreachable:
    """Returns the error of a request that no address answered. `tried`: what happened at each."""
    refused_here = re.compile(r"https?://(127\.|localhost|\[::1\]).*: connection refused")
    is_here = any(map(refused_here.match, tried))
    hint = "check that a server runs there, and that --server is right"
    if is_here and "GRAMPUS_RUN" not in os.environ:
        hint = "start one: grampus up, or grampus server start"
    return ServerUnreachable("\n  ".join(["no server responds", *tried]) + f"\n{hint}")


def outcome_unknown_error(tried: Sequence[str]) -> OutcomeUnknown:
    """Returns the error of a write that a server may have got."""
    text = "\n  ".join(["the request may have been carried out", *tried])
    return OutcomeUnknown(f"{text}\n{_CHECK_FIRST}")


def describe_failure(address: Address, error: ExchangeFailed) -> str:
    """Returns one line about a failed exchange: the address, the reason and what to do."""
    about_proxy = getattr(error.__cause__, "__notes__", ())
    return ", and ".join([_describe_direct_failure(address, error), *about_proxy])


def _describe_direct_failure(address: Address, error: ExchangeFailed) -> str:
    if isinstance(error, TimedOut):
        return f"{address.url}: no response in time"
    if isinstance(error, NotConnected):
        if "WRONG_VERSION_NUMBER" in str(error):
            return f"{address.url}: the server does not use TLS: write http://"
        if "CERTIFICATE_VERIFY_FAILED" in str(error):
            why = str(error).rpartition("failed: ")[2].partition(" (_ssl")[0]
            if "has expired" in why or "not yet valid" in why:
                return (
                    f"{address.url}: its certificate is not trusted ({why}): check the clocks of"
                    " both machines. If you use a copy of a server's tls/ca.pem, copy it again"
                )
            if "mismatch" in why:
                return (
                    f"{address.url}: its certificate is not trusted ({why.rstrip('.')}): use the"
                    " server's own address, or restart it with --tls-name"
                    f" {urlsplit(address.url).hostname} (the setting tls_names)"
                )
            return (
                f"{address.url}: its certificate is not trusted ({why}): give the file tls/ca.pem"
                " of a server's data folder with --ca or GRAMPUS_CA"
            )
        if "EOF occurred" in str(error):
            return f"{address.url}: the server closed the connection: is this its port for nodes?"
        reason = str(error).rpartition("] ")[2].lower() or "connection failed"
        return f"{address.url}: {reason}"
    hint = "does the server expect https://, or is this its port for nodes?"
    text = f"{address.url}: the connection broke ({error})"
    return f"{text}: {hint}" if address.url.startswith("http:") else text
