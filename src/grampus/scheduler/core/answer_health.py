"""Decides whether too many callers of a model get a refusal, or no proper output.

No other version has seen these requests, so the callers may be at fault. The result is therefore
only ever an alert.
"""

from __future__ import annotations

import re
from collections import Counter, deque
from dataclasses import dataclass, field, replace

from grampus.domain.answer_quality import HAS_CONTENT, LISTED, Quality, count_blanks
from grampus.domain.cluster.significance import exceeds, is_above
from grampus.protocol import VersionTraffic

#: As in `service_errors.py`.
SLICE_MS, RECENT_MS, OLDEST_MS = 10_000, 60_000, 3_600_000
LEAST_REQUESTS, CHANCE = 50, 0.001
#: An alert begins if this share of the requests is refused or not finite, or if the poor answers
#: exceed the previous revision's share by `RISE`. It ends at half of each.
MOST, RISE = 0.5, 0.1
#: It also begins after so many answers of a revision, if none of them had any content.
LEAST_BLANK = 100
_KEPT_VERSIONS = 4
_LEAST_EVIDENCE = 5
#: Matches what `describe` returns. A new leader gets the earlier share from the stored text.
_REPORT = re.compile(r"\d+ of \d+ requests (?:were refused|got [^;]+)(?:; before, (\d+) of (\d+))?")


@dataclass
class _Answers:
    began: int = 0
    requests: int = 0
    refused: int = 0
    non_finite: int = 0
    empty: int = 0
    #: The callers of these got the live version's answer instead.
    missed: int = 0
    filled: Counter[int] = field(default_factory=Counter)

    def add(self, other: _Answers) -> None:
        self.requests += other.requests
        self.refused += other.refused
        self.non_finite += other.non_finite
        self.empty += other.empty
        self.missed += other.missed
        self.filled.update(other.filled)

    @property
    def is_listed(self) -> bool:
        """True if the filled outputs of all its predictions are known."""
        return 0 < self.filled[LISTED] == self.requests - self.refused - self.non_finite

    @property
    def is_blank(self) -> bool:
        return self.is_listed and not self.filled[HAS_CONTENT]

    @property
    def unusable(self) -> int:
        return max(self.refused + self.non_finite - self.missed, 0)

    @property
    def poor(self) -> int:
        return max(self.refused + self.non_finite + self.empty - self.missed, 0)

    def describe(self) -> str:
        kinds = {
            "were refused": self.refused,
            "got NaN, infinity or null": self.non_finite,
            "got empty values": self.empty,
        }
        what = max(kinds, key=kinds.__getitem__)
        return f"{kinds[what]} of {self.requests} requests {what}"


def is_about_answers(errors: str) -> bool:
    return _REPORT.fullmatch(errors) is not None


class AnswerWatch:
    """Watches one service, across its revisions."""

    def __init__(self) -> None:
        self._totals: dict[int, _Answers] = {}
        self._slices: dict[int, deque[_Answers]] = {}
        self._live = 0
        #: A revision whose blank answers are normal.
        self._accepted = 0
        #: All answers of the revision that was live before, or of the last one that had any.
        self._before: _Answers | None = None

    def add(self, now: int, new: VersionTraffic) -> None:
        if not (new.predictions or new.missed or new.named):
            return
        named = Counter(new.named)
        answers = _Answers(
            now,
            requests=new.predictions + named.total(),
            refused=new.invalid + named[Quality.REFUSED],
            non_finite=new.non_finite + named[Quality.NON_FINITE],
            empty=new.empty + named[Quality.EMPTY],
            missed=new.missed,
            filled=Counter(new.filled) + Counter(new.named_filled),
        )
        self._totals.setdefault(new.version, _Answers()).add(answers)
        slices = self._slices.setdefault(new.version, deque(maxlen=OLDEST_MS // SLICE_MS))
        if slices and now - slices[-1].began < SLICE_MS:
            slices[-1].add(answers)
        else:
            slices.append(answers)
        for version in sorted(self._totals.keys() - {self._live})[:-_KEPT_VERSIONS]:
            del self._totals[version], self._slices[version]

    def follow(self, live: int) -> None:
        if live != self._live:
            self._before = self._totals.get(self._live, self._before)
            self._live = live

    def forget(self) -> None:
        """Call it when an alert has ended under the same revision, such as by a restart."""
        self._before, self._accepted = None, self._live
        for slices in self._slices.values():
            slices.clear()

    def decide(self, now: int, reported: str, following: int) -> str | None:
        """Returns what is wrong, "" if nothing is, or None if too little is known to end an alert.
        `following` is the version that is being rolled out, or 0."""
        report = _REPORT.fullmatch(reported)
        stored = None
        if report is not None and report[1]:
            stored = _Answers(requests=int(report[2]), refused=int(report[1]))
        compared = [(self._recent(now, self._live), self._before or stored)]
        if following:
            compared.append((self._recent(now, following), self._totals.get(self._live, stored)))
        for recent, before in compared:
            if text := _judge(recent, before, is_alerting=report is not None):
                return text
        total = self._totals.get(self._live, _Answers())
        if total.is_blank and self._live != self._accepted:
            if total.empty >= LEAST_BLANK or report is not None:
                return total.describe()
        return "" if all(recent.requests >= _LEAST_EVIDENCE for recent, _ in compared) else None

    def _recent(self, now: int, version: int) -> _Answers:
        total = _Answers()
        for each in reversed(self._slices.get(version, deque())):
            age = now - each.began
            if age > OLDEST_MS or (age > RECENT_MS and total.requests >= LEAST_REQUESTS):
                break
            total.add(each)
        return total


def _judge(recent: _Answers, before: _Answers | None, *, is_alerting: bool) -> str:
    if before is not None and before.requests:
        if before.is_listed and recent.is_listed:
            usual, its = count_blanks(before.filled, recent.filled)
            before = replace(before, empty=min(before.empty, usual))
            recent = replace(recent, empty=min(recent.empty, its))
        rise = recent.poor / max(recent.requests, 1) - before.poor / before.requests
        if is_alerting:
            has_risen = rise > RISE / 2
        else:
            counts = recent.poor, recent.requests, before.poor, before.requests
            has_risen = rise > RISE and recent.poor >= _LEAST_EVIDENCE and exceeds(*counts, CHANCE)
        if has_risen:
            return f"{recent.describe()}; before, {before.poor} of {before.requests}"
    if is_alerting:
        is_most = recent.unusable > recent.requests * MOST / 2
    else:
        is_most = is_above(recent.unusable, recent.requests, MOST, CHANCE)
    return recent.describe() if is_most else ""
