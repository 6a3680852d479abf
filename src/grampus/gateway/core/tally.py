"""Counts the requests of one version of a service, with their results and response times.

`Tally.add` runs for each request, so it does little: sums and quantiles are computed when they are
read. This module does no I/O.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from typing import NamedTuple

from grampus.domain.answer_quality import Filled, Quality
from grampus.domain.cluster.latency import LAST_BUCKET, bucket_limit, quantile
from grampus.gateway.core.silence import RepeatLimit

#: Upper limits of all buckets but the last one, in ms.
_LIMITS = [bucket_limit(bucket) for bucket in range(LAST_BUCKET)]
#: With more different sets of filled outputs, a version is judged by whole answers.
MAX_SHAPES = 64


class Counts(NamedTuple):
    """The counts of one version. The fields are those of `protocol.VersionTraffic`, in their order.
    The gateway does not import that module, because it has all messages between nodes, and the
    process has to start quickly."""

    service: str
    version: int
    requests: int
    refused: int
    failed: int
    repeated: int
    waiting: int
    latency: dict[int, int]
    latency_ms: int
    batches: int
    batched: int
    left: int
    good: int
    empty: int
    non_finite: int
    invalid: int
    missed: int
    pinned: int
    pinned_failed: int
    filled: dict[int, int]
    named: dict[int, int]
    named_filled: dict[int, int]


class Tally:
    __slots__ = (
        "_beginnings", "_buckets", "_ms", "batched", "batches", "failed", "gone_since", "left",
        "missed", "named", "pinned", "pinned_failed", "predictions", "refused", "repeat_limit",
        "repeated", "requests", "shapes",
    )  # fmt: skip

    def __init__(self) -> None:
        self.requests = self.refused = self.failed = self.left = 0
        #: Requests that were sent again, to another replica.
        self.repeated = 0
        #: Batches that a model has computed, and requests in them.
        self.batches = self.batched = 0
        #: By `Quality`. For these and the next counts, see `protocol.VersionTraffic`.
        self.predictions = [0] * len(Quality)
        self.missed = self.pinned = self.pinned_failed = 0
        #: Predictions by their filled outputs.
        self.shapes: dict[Filled, int] = {}
        #: Has the predictions for callers who name the version, once there are any.
        self.named: Tally | None = None
        self.repeat_limit = RepeatLimit()
        #: Time since which no replica of the version answers, in s; None while one does.
        self.gone_since: float | None = None
        self._buckets = [0] * (LAST_BUCKET + 1)
        self._beginnings = [0] * (LAST_BUCKET + 1)
        self._ms = 0.0

    def add(self, status: int, seconds: float) -> None:
        """Counts a request. `status` is that of the answer, or one of `accounting.LEFT` and
        `LOST` if there was none. `seconds` is the time from its arrival to its end."""
        self.requests += 1
        if status >= 500:
            self.failed += 1
        elif status >= 400:
            self.refused += 1
        elif not status:
            self.left += 1
        ms = seconds * 1000
        self._ms += ms
        self._buckets[bisect_left(_LIMITS, ms)] += 1

    def add_prediction(self, quality: Quality, filled: Filled) -> None:
        self.predictions[quality] += 1
        if filled in self.shapes:
            self.shapes[filled] += 1
        elif len(self.shapes) < MAX_SHAPES:
            self.shapes[filled] = 1

    def add_named(self, quality: Quality, filled: Filled) -> None:
        self.named = self.named or Tally()
        self.named.add_prediction(quality, filled)

    def add_pinned(self, status: int) -> None:
        """Notes that a request which `add` has counted names a version."""
        if status and not 400 <= status < 500:
            self.pinned += 1
            self.pinned_failed += status >= 500

    def add_beginning(self, seconds: float) -> None:
        """Notes how long a replica took to begin an answer."""
        self._beginnings[bisect_left(_LIMITS, seconds * 1000)] += 1

    def add_batches(self, batches: int, requests: int) -> None:
        self.batches += batches
        self.batched += requests

    @property
    def usual(self) -> float | None:
        """The p99 of the time until the answer began, in s; None without answers."""
        found = quantile(dict(enumerate(self._beginnings)), 0.99)
        return None if found is None else found / 1000

    def read(self, service: str, version: int, waiting: int) -> Counts:
        latency = {bucket: count for bucket, count in enumerate(self._buckets) if count}
        good, empty, non_finite, invalid = self.predictions
        named = self.named
        return Counts(
            service, version, self.requests, self.refused, self.failed, self.repeated, waiting,
            latency, round(self._ms), self.batches, self.batched, self.left, good, empty,
            non_finite, invalid, self.missed, self.pinned, self.pinned_failed, self._count_filled(),
            dict(enumerate(named.predictions)) if named else {},
            named._count_filled() if named else {},
        )  # fmt: skip

    def _count_filled(self) -> dict[int, int]:
        filled: Counter[int] = Counter()
        for shape, count in self.shapes.items():
            filled.update(dict.fromkeys(shape, count))
        return dict(filled)
