"""Decides whether the callers of a service get errors. This module does no I/O.

It looks at the requests of the last minute, or further back for a quiet service. A request that the
gateway has sent again counts once, with the answer that its caller got. One whose caller left
early doesn't count, because nobody knows how it would have ended.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field

from grampus.domain.cluster.significance import is_above
from grampus.domain.service import NO_VERSION
from grampus.ledger.services.commands import ReportErrors
from grampus.ledger.services.queries.views import WatchedService
from grampus.protocol import VersionTraffic
from grampus.scheduler.core.answer_gate import without_pinned
from grampus.scheduler.core.answer_health import AnswerWatch, is_about_answers

#: Requests are counted in slices. The check covers the last `RECENT_MS`, and goes further back
#: until it has `LEAST_REQUESTS`, but never beyond `OLDEST_MS`.
SLICE_MS, RECENT_MS, OLDEST_MS = 10_000, 60_000, 3_600_000
LEAST_REQUESTS = 10
#: Callers get errors if at least `LEAST_FAILED` requests have failed, and significantly more than
#: this share. That ends at half of the share, so that a service doesn't alternate.
LEAST_FAILED, SHARE, CHANCE = 5, 0.05, 0.001


@dataclass
class _Slice:
    began: int
    requests: int = 0
    failed: int = 0


@dataclass
class _Watch:
    """The requests to a service since `began`, while it has been in this state."""

    service: WatchedService
    began: int
    answers: AnswerWatch = field(default_factory=AnswerWatch)
    slices: deque[_Slice] = field(default_factory=deque)
    #: The numbers that were last reported, and when.
    reported: str = ""
    reported_at: int = 0

    def count(self, now: int) -> tuple[int, int]:
        """Returns the recent requests and their failures, and forgets the older ones."""
        requests = failed = kept = 0
        for each in reversed(self.slices):
            age = now - each.began
            if age > OLDEST_MS or (age > RECENT_MS and requests >= LEAST_REQUESTS):
                break
            requests, failed, kept = requests + each.requests, failed + each.failed, kept + 1
        while len(self.slices) > kept:
            self.slices.popleft()
        return requests, max(failed, 0)

    def decide(self, now: int) -> str | None:
        """Returns the errors to report, "" if they have ended, or None. While they last, their
        numbers are renewed once a minute."""
        errors = self.service.errors
        failures, answers = self._judge_failures(now), self._judge_answers(now)
        text = failures or answers
        if not text:
            verdict = answers if is_about_answers(errors) else failures
            return verdict if errors else None
        is_due = now - max(self.began, self.reported_at) >= RECENT_MS and text != self.reported
        if errors and not is_due:
            return None
        self.reported, self.reported_at = text, now
        return text

    def _judge_failures(self, now: int) -> str | None:
        requests, failed = self.count(now)
        if self.service.errors and not is_about_answers(self.service.errors):
            is_known = requests >= LEAST_FAILED or now - self.began > OLDEST_MS
            if is_known and failed <= requests * SHARE / 2:
                return ""
        elif not is_above(failed, requests, SHARE, CHANCE):
            return None
        return f"{failed} of {requests} requests failed" if failed >= LEAST_FAILED else None

    def _judge_answers(self, now: int) -> str | None:
        self.answers.follow(self.service.live)
        if not self.service.checks_answers:
            return ""
        text = self.answers.decide(now, self.service.errors, self.service.following)
        return "" if text is None and now - max(self.began, self.reported_at) > OLDEST_MS else text


class ErrorWatch:
    """`now` is in ms of a clock that doesn't go back."""

    def __init__(self) -> None:
        self._watches: dict[str, _Watch] = {}

    def clear(self) -> None:
        self._watches.clear()

    def add(self, now: int, new: VersionTraffic) -> None:
        watch = self._watches.get(new.service)
        if watch is None:
            return
        watch.answers.add(now, new)
        if new.version not in (watch.service.live, NO_VERSION):
            new = without_pinned(new)  # Such as the requests of a preflight.
        if not watch.slices or now - watch.slices[-1].began >= SLICE_MS:
            watch.slices.append(_Slice(now))
        watch.slices[-1].requests += new.requests - new.repeated - new.left
        watch.slices[-1].failed += max(new.failed - new.repeated, 0)

    def decide(self, now: int, at: int, services: Sequence[WatchedService]) -> list[ReportErrors]:
        """Returns the changes that are due. `at` is the wall time for the commands."""
        self._watches = {each.name: self._watch_of(now, each) for each in services}
        commands = []
        for name, watch in self._watches.items():
            text = watch.decide(now)
            if text is not None:
                commands.append(ReportErrors(at, name, watch.service.live, text))
        return commands

    def _watch_of(self, now: int, service: WatchedService) -> _Watch:
        """Earlier requests say nothing about a new revision, or after errors have ended."""
        watch = self._watches.get(service.name)
        if watch is None:
            return _Watch(service, now)
        if watch.service.live != service.live:
            return _Watch(service, now, watch.answers)
        if watch.service.errors and not service.errors:
            watch.answers.forget()
            return _Watch(service, now, watch.answers)
        watch.service = service
        return watch
