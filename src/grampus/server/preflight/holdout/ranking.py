"""Scores how well probabilities tell two classes apart.

A model of clicks or fraud may never reach 0.5, so its labels say nothing about its quality.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Any

from grampus.server.preflight.holdout.scores import Score, Scores

Rows = Sequence[dict[str, Any]]

#: An output with a lower score in the live version may be something other than a probability.
_LEAST_AUC = 0.6
_MAX_OUTPUTS = 20


def score_rankings(new: Rows, live: Rows, y: Sequence[Any]) -> Scores | None:
    """Uses the output and the positive class that suit the live version best."""
    classes = set(y)
    if len(classes) != 2:
        return None
    found = []
    for name in list(live[0])[:_MAX_OUTPUTS]:
        its, usual = _read_probabilities(new, name), _read_probabilities(live, name)
        if its and usual:
            for positive in classes:
                truth = [each == positive for each in y]
                found.append(Scores(_score_auc(its, truth), _score_auc(usual, truth)))
    plausible = [each for each in found if each.live.value >= _LEAST_AUC]
    return max(plausible, key=lambda each: each.live.value, default=None)


def _read_probabilities(rows: Rows, name: str) -> list[Any]:
    cells = (row.get(name) for row in rows)
    values = [each[-1] if type(each) is list and len(each) in (1, 2) else each for each in cells]
    return values if all(type(each) is float and 0 <= each <= 1 for each in values) else []


def _score_auc(values: Sequence[float], truth: Sequence[bool]) -> Score:
    """Two rows that are in the wrong order share the loss, as in DeLong's test."""
    rows = list(zip(values, truth, strict=True))
    positives = sorted(value for value, is_positive in rows if is_positive)
    negatives = sorted(value for value, is_positive in rows if not is_positive)
    losses = []
    for value, is_positive in rows:
        others = negatives if is_positive else positives
        below = (bisect_left(others, value) + bisect_right(others, value)) / 2
        wrong = len(others) - below if is_positive else below
        losses.append(wrong / (2 * len(positives) * len(negatives)))
    return Score("roc_auc", losses, 0.5, sharing=2)
