"""The root of a version of records, and the rules that keep it within its limits."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct, msgpack
from msgspec.structs import replace

from grampus.domain.datasets.records import SEGMENT_BYTES

#: A segment expires with its oldest record, so it spans at most this part of `keep`.
_SPANS = 100
#: A smaller segment is always worth rewriting.
_TINY_BYTES = 64 << 10
#: Deleted blobs stay on the disks for about this long. If younger records made room for new ones,
#: heavy traffic would fill the disks whatever the limit.
MIN_STAY_MS = 15 * 60_000
#: A server that was down may add its records this much later.
_LATE_MS = 86_400_000


class Segment(Struct, frozen=True, array_like=True):
    hash: str
    size: int
    records: int
    #: The times of its oldest and its newest record.
    first: int
    last: int


class Input(Struct, frozen=True, array_like=True):
    """An input of a model."""

    name: str
    datatype: str
    #: The names of a matrix's columns, if it has any.
    columns: tuple[str, ...] = ()


class Difference(Struct, frozen=True):
    """A recorded request that a preflight has got two different answers to."""

    #: The time and the ID of its record.
    at: int
    id: str
    input: str
    live_model: str
    live_output: str
    revision: int
    model: str
    output: str


class Listing(Struct, frozen=True):
    #: The limits, which outlast the service.
    keep: int
    size: int
    #: In the order in which they were stored.
    segments: tuple[Segment, ...] = ()
    dropped: int = 0
    #: By the model's version. They name the values of requests that only have positions.
    inputs: dict[str, tuple[Input, ...]] = {}
    #: When each of these versions lost its last replica, if it has none.
    retired: dict[str, int] = {}
    #: The files that each server has added last, so that it never adds one twice.
    taken: dict[str, tuple[str, ...]] = {}
    #: The examples of the last preflight.
    differences: tuple[Difference, ...] = ()


read_listing = msgpack.Decoder(Listing).decode


def with_inputs(listing: Listing, served: dict[str, tuple[Input, ...]], now: int) -> Listing:
    """Adds the versions that are being served, and forgets those without any records left."""
    oldest = min((each.first for each in listing.segments), default=now) - _LATE_MS
    since = {each: listing.retired.get(each, now) for each in listing.inputs if each not in served}
    retired = {each: at for each, at in since.items() if at > oldest}
    return replace(
        listing, inputs={x: listing.inputs[x] for x in retired} | served, retired=retired
    )


def without_orphans(listing: Listing) -> Listing:
    """Drops the examples that are older than every record."""
    kept = (x for x in listing.differences if any(each.first <= x.at for each in listing.segments))
    return replace(listing, differences=tuple(kept))


def fit(listing: Listing, new: Sequence[Segment], now: int) -> tuple[list[Segment], list[Segment]]:
    """Returns the stored segments that stay, and the new ones for which there is room."""
    old = [each for each in listing.segments if each.first + listing.keep > now]
    room = listing.size - sum(each.size for each in old if each.last + MIN_STAY_MS > now)
    added = []
    for each in new:
        if each.size <= room and each.first + listing.keep > now:
            added.append(each)
            room -= each.size
    excess = sum(each.size for each in (*old, *added)) - listing.size
    for each in sorted(old, key=lambda each: each.last):
        if excess > 0:
            old.remove(each)
            excess -= each.size
    return old, added


def group(listing: Listing, old: Sequence[Segment], new: Sequence[Segment]) -> list[list[Segment]]:
    """Returns all segments, in groups that each become one. A stored segment joins only newer ones
    of half its size, so that a record is rewritten only a few times."""
    groups = [[each] for each in old]
    for segment in new:
        tail = [segment]
        while groups:
            both = groups[-1] + tail
            before, size = (sum(each.size for each in part) for part in (groups[-1], tail))
            span = max(each.last for each in both) - min(each.first for each in both)
            if before + size > SEGMENT_BYTES or span > listing.keep // _SPANS:
                break
            if before > max(2 * size, _TINY_BYTES):
                break
            tail = groups.pop() + tail
        groups.append(tail)
    return groups
