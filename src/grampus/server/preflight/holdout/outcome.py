"""Decides what the scores of two versions mean. It does no I/O."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from grampus.server.preflight.comparison.findings import Finding, Weight
from grampus.server.preflight.comparison.outputs import Pair
from grampus.server.preflight.holdout.scores import (
    ACCURACY,
    MARGIN,
    Score,
    Scores,
    is_clearly_worse,
    is_noticeably_worse,
    without_balance,
)


@dataclass
class Trial:
    """What one holdout has shown."""

    findings: list[Finding] = field(default_factory=list)
    pairs: list[Pair] = field(default_factory=list)
    new: Score | None = None
    live: Score | None = None
    #: Only for two classes with probabilities.
    ranking: Scores | None = None
    #: True if the holdout is the next version's own.
    is_own: bool = False
    #: The labels in the live version's holdout, if that was used.
    live_labels: frozenset[Any] = frozenset()
    #: True if the next version is so much better that it may disagree with the live one.
    is_better: bool = False

    @property
    def scores(self) -> list[Scores]:
        main = Scores(self.new, self.live) if self.new and self.live else None
        return [each for each in (main, self.ranking) if each]

    @property
    def decline(self) -> Scores | None:
        """The first score that clearly differs, if the next version's is the lower one."""
        for each in self.scores:
            if is_clearly_worse(each.new, each.live):
                return each
            if is_clearly_worse(each.live, each.new):
                break
        return None

    def conclude(self, second: Trial, live: str) -> None:
        """`second` is empty, unless the version `live` has another holdout."""
        if second.scores:  # The next version may need columns that it lacks.
            self.findings += second.findings
        if self.decline:
            self.findings.append(_weigh_decline(self.decline, second, live))
        elif second.decline:
            # Either the world has changed, or its own holdout shares a bug with its training.
            text = f"it is clearly worse on the holdout of {live}, where"
            weight = Weight.WARNING if self.scores else Weight.FAULT
            self.findings.append(Finding(weight, f"{text} {second.decline.describe()}"))
        else:
            self.is_better = any(map(self._is_gain, self.scores))
            if doubt := next(_find_doubts(self.scores or second.scores), ""):
                self.findings.append(Finding(Weight.WARNING, doubt))

    def _is_gain(self, scores: Scores) -> bool:
        """If the live version fails completely, the labels may be as wrong as the next version."""
        is_plausible = bool(self.live_labels) or scores.live.value > scores.live.baseline
        return is_plausible and is_clearly_worse(scores.live, scores.new)


def _weigh_decline(decline: Scores, second: Trial, live: str) -> Finding:
    usual = [each.live for each in second.scores if each.live.metric == decline.new.metric]
    is_as_usual = usual and not is_clearly_worse(decline.new, usual[0], on_same_rows=False)
    if is_as_usual and not second.decline:
        text = f"{decline.describe()}, but {live} may have been trained on those rows"
        return Finding(Weight.WARNING, text)
    return Finding(Weight.FAULT, f"it is clearly worse on the holdout, where {decline.describe()}")


def _find_doubts(scores: list[Scores]) -> Iterator[str]:
    for each in scores:
        new, live = each
        if is_noticeably_worse(new, live):
            yield f"it is worse on the holdout, where {each.describe()}"
        if new.metric == live.metric == ACCURACY:
            plain = Scores(without_balance(new), without_balance(live))
            if is_noticeably_worse(plain.new, plain.live):
                yield f"it gets more rows of the holdout wrong: {plain.describe()}"
    for each in scores[:1]:
        if each.new.metric == each.live.metric and each.new.value < each.live.value - 2 * MARGIN:
            yield f"{each.describe()}, but the holdout is too small to rule out chance"
