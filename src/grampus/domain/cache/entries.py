"""What the leader and a worker tell each other about cached results."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

from grampus.domain.run import Value
from grampus.domain.run_warnings import WarningTexts
from grampus.domain.training.outcome import KeptFiles, Summary

#: How many results are kept for one key, such as for workers with different packages.
MAX_ENTRIES = 4
MAX_KEY_PARTS, MAX_PART_NAME, MAX_REASON = 32, 100, 600
#: The stored request of a run begins with this if the run must not use the cache.
FRESH = "fresh:"
#: The record of an entry which says that equal calls of one run had different results.
VARIES = "varies"

_Short = Annotated[str, Meta(max_length=MAX_PART_NAME)]
#: A digest for each thing that a result depends on, by the name that explanations use for it.
KeyParts = Annotated[dict[_Short, _Short], Meta(max_length=MAX_KEY_PARTS)]


class CachedResult(Struct, frozen=True, array_like=True):
    """The parts of an attempt's report that a hit repeats."""

    output: Value | None = None
    summary: Summary | None = None
    files: KeptFiles | None = None
    warnings: WarningTexts = ()

    def blobs(self) -> list[str]:
        return [each.blob for each in (self.output, self.files) if each and each.blob]


class CacheEntry(Struct, frozen=True, array_like=True):
    """An earlier result for the same key."""

    #: The blob that lists what the attempt read.
    record: str
    #: The run that computed it, and how many ms ago.
    run: str
    age: int
    result: CachedResult
    #: As in `protocol.Report`. A hit repeats them, because that run may be deleted meanwhile.
    columns: bytes = b""


class CacheOffer(Struct, frozen=True, array_like=True):
    """Comes with the assignment of a task that has `cache`."""

    key: KeyParts
    #: Keys the digests of environment variables, which may hold credentials.
    salt: bytes
    #: Whether results expire, so that the task may use the network and the clock.
    expires: bool
    #: Newest first.
    entries: tuple[CacheEntry, ...] = ()
    #: Why there are no entries.
    reason: str = ""


class CacheUse(Struct, frozen=True, array_like=True):
    """Comes with the final report of a task that has `cache`."""

    key: KeyParts
    #: Explains the hit or miss to people.
    reason: Annotated[str, Meta(max_length=MAX_REASON)]
    #: The record that matched, or the new one. Empty if the result must not be reused.
    record: _Short = ""
    #: For a hit, the run that computed the result.
    source: _Short = ""
