"""What a worker and the leader add to `HasBlob`, `GetBlob` and `BlobPiece`, so that a blob passes
directly between the worker and the bucket."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.values.tail import Tail

#: Size of each part of an upload but the last. The largest blob then has 4,096 of them.
UPLOAD_PART_BYTES = 16 << 20


class Upload(Struct, frozen=True, array_like=True):
    """An upload to the bucket. Only the worker remembers it, so any leader can continue it."""

    #: The name of its object.
    name: str
    #: The store's ID for it; "" in a shared folder.
    id: str


class Direct(Struct, frozen=True, array_like=True):
    """Asks for a link. An upload begins with `size`, continues with `upload`, `part` and `md5`, and
    ends with `upload`, `etags` and `tail`."""

    #: Why the worker's latest use of the bucket has failed, or "".
    problem: str = ""
    #: True if it wants no link for that reason.
    is_paused: bool = False
    size: int = 0
    upload: Upload | None = None
    #: The first part is 1.
    part: int = 0
    md5: bytes = b""
    etags: tuple[str, ...] | None = None
    tail: Tail | None = None
    #: The SHA-256 of the last `BucketLink.ca` that the worker got. A company's has about 200 KB.
    ca_hash: bytes = b""


class BucketLink(Struct, frozen=True, array_like=True):
    """Lets a worker read one object, or write one part. The URL is a secret."""

    #: Signed, or `file://` and a path. It is "" at the beginning of an upload in parts.
    url: str
    #: The headers that the signature covers.
    headers: dict[str, str] = {}
    #: Additional certificate authorities, as PEM.
    ca: bytes = b""
    upload: Upload | None = None
    #: True if `ca` is left out, because it has the request's `ca_hash`.
    has_same_ca: bool = False

    def __repr__(self) -> str:
        return "BucketLink(...)"
