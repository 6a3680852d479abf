"""Adds up the requests to services that all gateways have counted: their number, failures and
latency. It does no I/O.

A gateway reports its totals since its start, so a lost report does no harm. The totals in its first
report to this leader are subtracted: a new leader counts from the beginning of its leadership.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import NamedTuple

from msgspec.structs import replace

from grampus.protocol import ServiceTraffic, Traffic, VersionTraffic
from grampus.scheduler.core.retiring import Retirements
from grampus.scheduler.core.scaling import Scaler
from grampus.scheduler.core.service_errors import ErrorWatch
from grampus.scheduler.core.traffic_history import TrafficSeries

#: Length of the slices in which recent requests are counted, and how long these are kept.
SLICE_MS, RECENT_MS = 10_000, 300_000
#: Time in ms after which the last report of a gateway is deleted. A gateway reports more often than
#: that, even without requests.
SILENT_MS = 60_000
#: Limit of the versions whose totals are kept.
MAX_TOTALS = 5_000
_KEYED = ("latency", "filled", "named", "named_filled")
_COUNTS = tuple(
    name
    for name in VersionTraffic.__struct_fields__
    if name not in ("service", "version", "waiting", *_KEYED)
)

#: By service and version.
Counts = dict[tuple[str, int], VersionTraffic]


class _Step(NamedTuple):
    key: object
    since: int
    counts: Counts


_NO_STEP = _Step(None, 0, {})


class TrafficCounts:
    def __init__(self) -> None:
        #: The last report of each gateway, after the time in ms at which it arrived.
        self._reports: dict[str, tuple[int, Counts]] = {}
        #: The requests in each slice of time, after the beginning of the slice in ms.
        self._slices: deque[tuple[int, Counts]] = deque()
        #: The requests since `begin_step`, by service.
        self._steps: dict[str, _Step] = {}
        self._series = TrafficSeries()
        #: The requests to each version during this leadership. The last one was used last.
        self._totals: Counts = {}
        #: The requests to a service since a probation began, by service and probationary version.
        self._probations: dict[str, dict[int, Counts]] = {}
        #: How many answers each of these versions had given at its last comparison with a standby.
        self.compared: dict[tuple[str, int], int] = {}
        self.scaler = Scaler()
        self.retirements = Retirements()
        self.errors = ErrorWatch()

    def clear(self) -> None:
        """Deletes all counts at the beginning of a leadership."""
        self._reports.clear()
        self._slices.clear()
        self._steps.clear()
        self._totals.clear()
        self._probations.clear()
        self.compared.clear()
        self.errors.clear()
        self._series = TrafficSeries()

    def add(self, now: int, report: Traffic) -> None:
        """Adds the requests that a gateway has counted since its last report. `now` is in ms of any
        clock that does not go back."""
        self._forget(now)
        self._series.begin(now)
        self.scaler.add(now, report.server, report.loads)
        self.retirements.add(now, report.server, report.idle)
        _, before = self._reports.get(report.gateway, (now, None))
        after = {(each.service, each.version): each for each in report.versions}
        self._reports[report.gateway] = now, after
        if before is None:
            return
        for key, each in after.items():
            new = each if key not in before else _combine(each, before[key], -1)
            if new.requests <= 0 and not (new.repeated or new.missed):
                continue
            if not self._slices or now - self._slices[-1][0] >= SLICE_MS:
                self._slices.append((now, {}))
            _count(self._slices[-1][1], new)
            self._series.add(now, new)
            self.errors.add(now, new)
            self._add_to_total(new)
            for counts in self._probations.get(each.service, {}).values():
                _count(counts, new)
            if each.service in self._steps:
                _count(self._steps[each.service].counts, new)

    def _add_to_total(self, new: VersionTraffic) -> None:
        key = new.service, new.version
        self._totals[key] = _combine(self._totals.pop(key, VersionTraffic(*key)), new, 1)
        if len(self._totals) > MAX_TOTALS:
            del self._totals[next(iter(self._totals))]

    def total(self, service: str, version: int) -> VersionTraffic:
        """Returns all requests to a version that this leader has counted."""
        return self._totals.get((service, version), VersionTraffic(service, version))

    def follow_probations(self, probations: Iterable[tuple[str, int]]) -> None:
        """Counts from 0 for each new (service, version), and forgets those that aren't named."""
        before, self._probations = self._probations, {}
        self.compared = {key: self.compared.get(key, 0) for key in probations}
        for service, version in self.compared:
            counts = before.get(service, {}).get(version, {})
            self._probations.setdefault(service, {})[version] = counts

    def in_probation(self, service: str, probation: int, version: int) -> VersionTraffic:
        """Returns the requests to `version` since the probation of version `probation` began."""
        counts = self._probations[service][probation]
        return counts.get((service, version), VersionTraffic(service, version))

    def _forget(self, now: int) -> None:
        for gateway, (at, _) in list(self._reports.items()):
            if now - at > SILENT_MS:
                del self._reports[gateway]
        while self._slices and now - self._slices[0][0] > RECENT_MS:
            self._slices.popleft()

    def begin_step(self, service: str, step: object, now: int = 0) -> int:
        """Starts to count the requests during a step of an update from 0, unless `step` is the same
        as before. Returns since when they are counted."""
        if service not in self._steps or self._steps[service].key != step:
            self._steps[service] = _Step(step, now, {})
        return self._steps[service].since

    def end_steps(self, but: Iterable[str]) -> None:
        """Deletes the counts of steps for all services except `but`, which are still updated."""
        self._steps = {name: self._steps[name] for name in but if name in self._steps}

    def in_step(self, service: str, version: int) -> VersionTraffic:
        """Returns the requests to a version since the present step began."""
        counts = self._steps.get(service, _NO_STEP).counts
        return counts.get((service, version), VersionTraffic(service, version))

    def of(self, now: int, service: str, span: int = 0) -> ServiceTraffic:
        """Returns the requests to a service of the last minutes, and those of the present step.
        With `span`, also the history of that many ms."""
        self._forget(now)
        recent: Counts = {}
        for _, counts in self._slices:
            for key, each in counts.items():
                if key[0] == service:
                    _count(recent, each)
        for _, report in self._reports.values():
            for key, each in report.items():
                if key[0] == service and each.waiting:
                    known = recent.get(key, VersionTraffic(*key))
                    recent[key] = replace(known, waiting=known.waiting + each.waiting)
        step = self._steps.get(service, _NO_STEP).counts
        return ServiceTraffic(
            RECENT_MS,
            [recent[key] for key in sorted(recent)],
            [step[key] for key in sorted(step)],
            self._series.of(now, service, span),
        )


def _count(counts: Counts, new: VersionTraffic) -> None:
    key = (new.service, new.version)
    before = counts.get(key)
    counts[key] = replace(new, waiting=0) if before is None else _combine(before, new, 1)


def _combine(one: VersionTraffic, other: VersionTraffic, sign: int) -> VersionTraffic:
    """Returns the sum, or the difference if `sign` is -1. The number of waiting requests becomes 0,
    because it is no sum over time."""
    counts = {name: getattr(one, name) + sign * getattr(other, name) for name in _COUNTS}
    for name in _KEYED:
        counts[name] = _combine_keys(getattr(one, name), getattr(other, name), sign)
    return replace(one, **counts, waiting=0)


def _combine_keys(one: dict[int, int], other: dict[int, int], sign: int) -> dict[int, int]:
    return {key: n for key in one | other if (n := one.get(key, 0) + sign * other.get(key, 0))}
