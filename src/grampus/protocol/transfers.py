"""Messages of the bulk lane: requests for parts of logs and blobs.

They use a connection of their own, so that they do not delay short messages.
"""

from __future__ import annotations

from msgspec import Struct

from grampus.protocol.direct import BucketLink, Direct


class ReadLog(Struct, frozen=True, array_like=True, tag="read-log"):
    """Requests bytes of one output stream of an attempt, from `offset` on. Answered by LogChunk."""

    session: int
    n: int
    run: str
    task: str
    attempt: int
    #: `stdout` or `stderr`.
    stream: str
    offset: int
    limit: int
    #: True if the answer shall have `times`.
    times: bool = False
    #: Asks for `found` in place of `data`: at most `max_lines` lines that contain this text. The
    #: search may cover many pieces of `limit` bytes. Copies ignore it.
    find: bytes = b""
    max_lines: int = 0


class FoundLines(Struct, frozen=True, array_like=True):
    """The result of a search in a part of a log."""

    #: For each matching line: the position of its first match, and the text around it.
    lines: list[tuple[int, bytes]]
    #: The position at which the search continues.
    next: int
    #: True if it has reached the newest byte.
    is_done: bool
    #: True if the attempt has ended, and the rest can't be read until its secrets are masked.
    is_masking: bool = False


class LogChunk(Struct, frozen=True, array_like=True, tag="log-chunk"):
    """Bytes of a log. `data` starts at `offset`, which is higher than requested if the middle of
    the log was dropped. `end` is true when no more output will follow."""

    offset: int
    data: bytes
    end: bool
    #: Bytes dropped before `data`, because the output exceeded its limit.
    skipped: int = 0
    #: Size of the stream in bytes so far.
    size: int = 0
    #: When `data` was written, to about a second: pairs of a position in the stream and the time in
    #: ms at which all bytes before it were there. Empty if it is not known.
    times: list[tuple[int, int]] = []
    #: True if the worker does not answer, and this is the copy of a server.
    is_copy: bool = False
    #: Names of servers that do not answer and may have a longer copy. Only set if copies were
    #: looked for, and `data` is not the end of a complete one.
    silent: list[str] = []
    #: True if the worker answers, but has no file of this stream: it wrote nothing, or lost it.
    has_no_file: bool = False
    #: Where `data` belongs among the output of both streams: pairs of the position at which a
    #: section ends and its rank. Sent with `times`; empty if it is not known.
    order: list[tuple[int, int]] = []
    #: The answer to `find`. `skipped` then counts all gaps in the part that was searched.
    found: FoundLines | None = None


class HasBlob(Struct, frozen=True, array_like=True, tag="has-blob"):
    """Requests the size of a blob, and postpones its cleanup. Answered by BlobPiece without
    data."""

    hash: str
    #: True if the answer is to have `spare`.
    wants_spare: bool = False
    #: True if the answer is to have `received`.
    resumes: bool = False
    #: Set by a worker that would upload the blob to the bucket itself.
    direct: Direct | None = None
    #: True if the sender would upload the blob as a stream.
    streams: bool = False


class GetBlob(Struct, frozen=True, array_like=True, tag="get-blob"):
    """Requests a part of a blob. Answered by BlobPiece."""

    hash: str
    offset: int
    #: Set by a worker that would read the blob from the bucket itself.
    direct: Direct | None = None
    #: True if the sender would fetch a large blob as a stream.
    streams: bool | None = None
    #: True if the bytes that the sender got had another hash. The server checks its copy again.
    was_wrong: bool = False


class PutBlob(Struct, frozen=True, array_like=True, tag="put-blob"):
    """Sends one part of a blob, in order. The part with `last` makes the blob durable under its
    hash. Answered by BlobPiece."""

    hash: str
    offset: int
    data: bytes
    last: bool
    #: Size of the whole blob, for which the receiver books room; 0 if the sender does not say.
    size: int = 0
    #: Workers of 0.8 send True in this position.
    unused: bool = True


class PutBlobs(Struct, frozen=True, array_like=True, tag="put-blobs"):
    """Makes several whole blobs durable on another server. Answered by BlobSizes."""

    contents: list[bytes]


class HasBlobs(Struct, frozen=True, array_like=True, tag="has-blobs"):
    """Asks another server what HasBlob asks, for several blobs. Answered by BlobSizes."""

    hashes: list[str]
    #: True if the server should neither read the blobs nor postpone their cleanup.
    only_looks: bool = False


class GetBlobs(Struct, frozen=True, array_like=True, tag="get-blobs"):
    """Requests several whole blobs from a server. Answered by BlobContents."""

    hashes: list[str]


class BlobContents(Struct, frozen=True, array_like=True, tag="blob-contents"):
    """Those of the requested blobs that the server has and that fit. The receiver hashes them."""

    contents: list[bytes]


class BlobSizes(Struct, frozen=True, array_like=True, tag="blob-sizes"):
    """The size of each blob of the request, or -1 if the server does not have it."""

    sizes: list[int]


class BlobPiece(Struct, frozen=True, array_like=True, tag="blob-piece"):
    """The answer to HasBlob, GetBlob and PutBlob. `size` is that of the blob, or -1 if the server
    does not have it."""

    size: int
    data: bytes = b""
    #: How many bytes the disk of the server can spare, or -1 if it does not say.
    spare: int = -1
    #: For a HasBlob with `resumes`: how many bytes of a missing blob have arrived. Otherwise -1.
    received: int = -1
    #: True if a worker should move a large blob through a follower, on the lane `blobs`.
    use_followers: bool = False
    #: Only for a request with `direct`. It takes the place of `data`.
    link: BucketLink | None = None
    #: Only for a request with `streams`: the server answers OpenStream. There is no `data` then.
    streams: bool = False


class OpenStream(Struct, frozen=True, array_like=True, tag="open-stream"):
    """Asks for a stream, and ends the sender's earlier one for this blob. Answered by
    StreamGrant."""

    hash: str
    size: int
    uploads: bool = False
    #: If set, the sender wants no stream, but says why it uses pieces instead.
    problem: str = ""
    #: The sender is a server at which the blob is still arriving. Once it has checked the hash, it
    #: ends the stream with a checksum of the same bytes.
    is_forwarded: bool = False


class StreamGrant(Struct, frozen=True, array_like=True, tag="stream-grant"):
    """Admits one connection. Without a ticket, there is nothing to stream, or not yet."""

    ticket: bytes = b""
    secret: bytes = b""
    is_busy: bool = False

    def __repr__(self) -> str:
        return "StreamGrant(...)"
