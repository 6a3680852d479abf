"""Detects a disk whose `fsync` hangs or is repeatedly slow.

A server whose sync hangs does not take part in Raft until the sync ends, because its Raft node gets
no input meanwhile. A server with repeatedly slow syncs should not lead, because every write waits
for the leader's disk. Times are arguments, in seconds of one monotonic clock."""

from __future__ import annotations

from collections import deque

#: Seconds after which a sync counts as hanging. The others then stop waiting for this server.
HANGING_S = 2.0
#: Seconds after which a sync counts as slow.
SLOW_SYNC_S = 0.5
#: A disk is slow if it had so many slow syncs within so many seconds, and at least half of that
#: time lies between the first and the last of them. So a short burst of load does not count.
MIN_SLOW_SYNCS, SLOW_WINDOW_S = 4, 10.0
#: Seconds for which the report of a peer is valid, and after which it is repeated.
REPORT_VALID_S, REPORT_INTERVAL_S = 3.0, 1.0
#: A disk is also slow if nearly all of its syncs take this many seconds.
STEADY_SLOW_S = 0.2
#: Of the last `SAMPLES` samples, so many have to be slow for that, and so many for it to continue.
SAMPLES, SLOW_SAMPLES, STILL_SLOW_SAMPLES = 10, 8, 6
#: Minimum seconds between two samples, and for how long they count after the last one.
SAMPLE_INTERVAL_S, SAMPLES_VALID_S = 0.7, 60.0


class SyncSamples:
    """The durations of recent syncs. They are spread over several seconds, so that a burst of load
    makes no disk slow."""

    def __init__(self) -> None:
        self._samples: deque[float] = deque(maxlen=SAMPLES)
        self._next_at = self._synced_at = 0.0
        self.is_slow = False

    def add(self, now: float, seconds: float) -> None:
        self._synced_at = now
        if now >= self._next_at:
            self._next_at = now + SAMPLE_INTERVAL_S
            self._samples.append(seconds)
            slow = sum(each >= STEADY_SLOW_S for each in self._samples)
            self.is_slow = slow >= (STILL_SLOW_SAMPLES if self.is_slow else SLOW_SAMPLES)

    @property
    def median_s(self) -> float | None:
        return sorted(self._samples)[len(self._samples) // 2] if self._samples else None

    def slow_s(self, now: float) -> float:
        """Returns the median if the disk is slow and was measured lately, otherwise 0."""
        is_current = self.is_slow and now - self._synced_at < SAMPLES_VALID_S
        return (self.median_s or 0.0) if is_current else 0.0

    def wants_probe(self, now: float) -> bool:
        """Returns True if an idle log should sync, to confirm or end a suspicion."""
        if now < self._synced_at + SAMPLE_INTERVAL_S or not self._samples:
            return False
        return self.is_slow or self._samples[-1] >= STEADY_SLOW_S


class SlowDiskDetector:
    """Measures the syncs of one log, or the calls of one ledger, which never overlap. The results
    may be read from any thread."""

    def __init__(self) -> None:
        #: Start of the present sync; None if there is none.
        self._begun: float | None = None
        #: (end, duration) of the newest slow syncs; there is room for more than a window can hold.
        self._slow: deque[tuple[float, float]] = deque(maxlen=int(SLOW_WINDOW_S / SLOW_SYNC_S) + 1)
        #: Filled by the owner, which knows which calls are ordinary syncs.
        self.samples = SyncSamples()
        #: Duration of the last sync that hung.
        self.last_hang_s = 0.0

    def on_start(self, now: float) -> None:
        self._begun = now

    def on_end(self, now: float) -> float:
        """Returns the duration of the sync."""
        took = 0.0 if self._begun is None else max(now - self._begun, 0.0)
        if took >= HANGING_S:
            self.last_hang_s = took
        if took >= SLOW_SYNC_S:
            self._slow.append((now, took))
        self._begun = None
        return took

    def on_delay(self, since: float, now: float) -> None:
        """Does not count the time from `since` to `now` for the present sync: the event loop was
        delayed, and the sync may have ended meanwhile."""
        if self._begun is not None:
            self._begun += now - max(self._begun, since)

    def hanging_s(self, now: float) -> float:
        """Returns the seconds since the present sync began if it hangs, otherwise 0."""
        begun = self._begun
        took = 0.0 if begun is None else now - begun
        return took if took >= HANGING_S else 0.0

    def slow_sync_s(self, now: float) -> float:
        """Returns the average seconds of a slow sync if the disk is slow, otherwise 0."""
        recent = [(at, took) for at, took in tuple(self._slow) if now - at <= SLOW_WINDOW_S]
        if len(recent) < MIN_SLOW_SYNCS or recent[-1][0] - recent[0][0] < SLOW_WINDOW_S / 2:
            return self.samples.slow_s(now)
        return sum(took for _, took in recent) / len(recent)

    def report_ms(self, now: float) -> int:
        """Returns the state of the disk as one number for other servers, in milliseconds.

        It is 0 if the disk neither hangs nor is slow. A value of at least 1000 * `HANGING_S` is the
        time for which the present sync has hung, a lower one the average duration of a slow
        sync."""
        return int(1000 * (self.hanging_s(now) or min(self.slow_sync_s(now), HANGING_S - 0.001)))


class PeerDisks:
    """The newest reports of other servers about their disks."""

    def __init__(self) -> None:
        #: By server: time of the report, and `report_ms`.
        self._reports: dict[int, tuple[float, int]] = {}

    def on_report(self, peer: int, now: float, report_ms: int) -> None:
        """Stores a report: see `SlowDiskDetector.report_ms`."""
        self._reports.pop(peer, None)
        if report_ms:
            self._reports[peer] = (now, report_ms)

    def current(self, now: float) -> dict[int, int]:
        """Returns the valid reports about disks that are slow or hang, by server, in
        milliseconds."""
        self._reports = {
            id: report for id, report in self._reports.items() if now - report[0] < REPORT_VALID_S
        }
        return {id: report_ms for id, (_, report_ms) in self._reports.items()}
