"""Commands about the bucket."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from grampus.ledger.commands import Command

#: Maximum number of objects in one command.
MAX_NAMES = 200
#: How long an object without a reference stays after its last use, in ms. The command that refers
#: to it may still be on its way.
UNUSED_MS = 25 * 3_600_000
#: How long a ReportDetour counts, in ms. Its worker may be gone.
DETOUR_MS = 24 * 3_600_000
Names = Annotated[tuple[str, ...], Meta(max_length=MAX_NAMES)]


class _Command(Command, frozen=True):
    at: int


class SetBucket(_Command, frozen=True, tag="set-bucket"):
    """Refused while another bucket holds blobs."""

    url: str


class UnsetBucket(_Command, frozen=True, tag="unset-bucket"):
    """Makes the leader move the blobs back. With `abandon`, it forgets all objects instead."""

    abandon: bool


class RecordObject(_Command, frozen=True, tag="record-object"):
    """Records that a server has verified an object to hold a blob, or that it was used again. An
    earlier object of the blob is retired. Refused if this one is retired, or if the setting has
    changed."""

    generation: int
    hash: str
    name: str
    size: int


class RecordUpload(_Command, frozen=True, tag="record-upload"):
    """Like RecordObject, on a worker's word. So the object is unverified, and the command is
    refused if the blob has another one."""

    generation: int
    hash: str
    name: str
    size: int
    #: See `domain.values.tail`. The size is 0 if there is none.
    tail_size: int = 0
    tail_hash: str = ""


class RetireObjects(_Command, frozen=True, tag="retire-objects"):
    """Retires those objects that hold no blob, or one that is neither referenced nor in use."""

    generation: int
    names: Names


class ReleaseObject(_Command, frozen=True, tag="release-object"):
    """Retires an object despite references: the servers have its blob again, or it is damaged."""

    generation: int
    name: str


class ForgetObjects(_Command, frozen=True, tag="forget-objects"):
    """Forgets retired objects after they were deleted."""

    names: Names


class ReportBucket(_Command, frozen=True, tag="report-bucket"):
    """Records why a server can't use the bucket, or with an empty `problem` that it can again."""

    server: str
    problem: str
    alert: bool


class ReportDetour(_Command, frozen=True, tag="report-detour"):
    """Records why a worker can't use the bucket directly, or with an empty `problem` that it can
    again."""

    worker: str
    problem: str
