"""Reads the dates of a version's files, for its assignments."""

from __future__ import annotations

from typing import NamedTuple

from grampus.ids import content_hash
from grampus.ledger.runs.file_dates import read_dates
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.protocol.attempts import GivenDates

#: Longer dates become a blob, which a worker only fetches when it unpacks the bundle.
MAX_INLINE_BYTES = 1024
#: Nothing in the ledger refers to that blob, so it is stored again after this time.
_RENEW_MS = 60_000
_MAX_CACHED = 4096


class _Known(NamedTuple):
    given: GivenDates
    read_at: int


class DatesReader:
    def __init__(self, queries: RunQueries) -> None:
        self._queries = queries
        self._known: dict[tuple[str, int], _Known] = {}

    def read(
        self, workflow: str, version: int, now: int, new_blobs: dict[str, bytes]
    ) -> GivenDates:
        """Adds a blob that has to be stored first to `new_blobs`."""
        known = self._known.get((workflow, version))
        if known is not None and abs(now - known.read_at) < _RENEW_MS:
            return known.given
        data = read_dates(self._queries.database, workflow, version)
        given = GivenDates(content_hash(data), data if len(data) <= MAX_INLINE_BYTES else None)
        if given.data is None:
            new_blobs[given.hash] = data
        if len(self._known) >= _MAX_CACHED:
            self._known.clear()
        self._known[workflow, version] = _Known(given, now)
        return given
