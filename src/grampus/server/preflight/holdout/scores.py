"""Scores predictions row by row, so that a real difference can be told from chance.

It uses the same metrics as incremental updates (`tasks/models/judging.py`).
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence
from itertools import islice
from statistics import fmean
from typing import Any, NamedTuple

from grampus.server.preflight.comparison.outputs import MAX_NUMBER
from grampus.tasks.models.holdout_rows import MAX_CLASSES, Unscorable

ACCURACY, R2 = "balanced_accuracy", "r2"
#: A score is clearly worse if it is this much lower, or half as much with twice the squared error.
MARGIN = 0.05
#: It also has to be lower by so many standard errors, which happens once in 200 by chance.
STANDARD_ERRORS = 2.6
#: The name of an output, or one name for each column of `y`.
Outputs = str | tuple[str, ...]


class Score(NamedTuple):
    metric: str
    #: What each row takes away from the perfect score of 1.
    losses: list[float]
    #: The score of the best constant.
    baseline: float
    #: How many rows share each loss, which makes the score that much less certain.
    sharing: int = 1

    @property
    def value(self) -> float:
        return 1 - math.fsum(self.losses)

    @property
    def variance(self) -> float:
        mean = fmean(self.losses)
        return self.sharing**2 * sum((each - mean) * (each - mean) for each in self.losses)


class Scores(NamedTuple):
    """Both versions on the same rows."""

    new: Score
    live: Score

    def describe(self) -> str:
        return f"its {self.new.metric} is {self.new.value:.3f} instead of {self.live.value:.3f}"


def is_clearly_worse(one: Score, other: Score, *, on_same_rows: bool = True) -> bool:
    drop = other.value - one.value
    has_doubled = one.metric == R2 and 1 - one.value > 2 * (1 - other.value)
    if one.metric != other.metric or drop <= (MARGIN / 2 if has_doubled else MARGIN):
        return False
    if has_doubled and drop > 1:
        return True  # A few huge errors make the standard error as large as the drop.
    if on_same_rows:
        return _is_beyond_chance(one, other)
    return drop > STANDARD_ERRORS * math.sqrt(one.variance + other.variance)


def is_noticeably_worse(one: Score, other: Score) -> bool:
    """Takes scores on the same rows. A nearly perfect one can double its errors within MARGIN."""
    has_doubled = 1 - one.value > 2 * (1 - other.value)
    is_lower = other.value - one.value > (MARGIN / 5 if has_doubled else MARGIN)
    return one.metric == other.metric and is_lower and _is_beyond_chance(one, other)


def _is_beyond_chance(one: Score, other: Score) -> bool:
    error = one.sharing * math.dist(one.losses, other.losses)
    return other.value - one.value > STANDARD_ERRORS * error


def without_balance(found: Score) -> Score:
    """Returns the plain accuracy. The balanced one rewards false alarms if a class is rare."""
    return Score("accuracy", [bool(each) / len(found.losses) for each in found.losses], 0)


def choose_output(rows: Sequence[dict[str, Any]], y: Sequence[Any]) -> Outputs:
    """Returns `predict`, or else the output that fits the labels best. Raises Unscorable."""
    scores, problem = {}, Unscorable("the model has no outputs")
    names: list[Outputs] = ["predict"] if "predict" in rows[0] else [*islice(rows[0], 20)]
    if type(y[0]) is tuple and len(y[0]) == len(rows[0]):
        names.append(tuple(rows[0]))
    for name in names:
        try:
            scores[name] = score(rows, name, y).value
        except Unscorable as error:
            problem = error
    if not scores:
        raise problem
    return max(scores, key=scores.__getitem__)


def score(rows: Sequence[dict[str, Any]], output: Outputs, y: Sequence[Any]) -> Score:
    """Raises Unscorable."""
    if isinstance(output, tuple):
        return _score_columns([_flatten([row.get(name) for name in output]) for row in rows], y)
    if type(y[0]) is tuple:
        return _score_columns([_flatten(row.get(output)) for row in rows], y)
    return _score_column([_unwrap(row.get(output)) for row in rows], y)


def _score_columns(answers: Sequence[list[Any]], y: Sequence[tuple[Any, ...]]) -> Score:
    """Returns the mean of the columns that vary, unless `y` is a one-hot encoding of classes."""
    width, widths = len(y[0]), set(map(len, answers))
    is_one_hot = all(row.count(1) == 1 and row.count(0) == width - 1 for row in y)
    if is_one_hot and widths in ({1}, {width}):
        return _score_column([_unwrap(each) for each in answers], [row.index(1) for row in y])
    if widths != {width}:
        raise Unscorable(f"`y` has {width} columns, and the predictions don't")
    both = zip(zip(*answers, strict=True), zip(*y, strict=True), strict=True)
    columns = [(its, right) for its, right in both if len(set(right)) > 1]
    if not columns:
        raise Unscorable("`y` has only one value")
    scores = [_score_column(*each) for each in columns]
    if len({each.metric for each in scores}) > 1:
        scores = [_score_numbers(*each) for each in columns]
    losses = [fmean(row) for row in zip(*(each.losses for each in scores), strict=True)]
    return Score(scores[0].metric, losses, fmean(each.baseline for each in scores))


def _flatten(value: Any) -> list[Any]:
    return [x for each in value for x in _flatten(each)] if type(value) is list else [value]


def _score_column(answers: Sequence[Any], y: Sequence[Any]) -> Score:
    if type(y[0]) is str:
        if not all(type(each) in (str, int, bool) for each in answers):
            raise Unscorable("`y` has text, and the predictions don't")
        return _score_classes([str(each) for each in answers], y)
    are_whole = all(each == int(each) for each in y)
    if are_whole and all(type(each) is str for each in answers):
        answers = [each.removesuffix(".0") for each in answers]
        return _score_classes(answers, [str(int(x) if type(x) is float else x) for x in y])
    if are_whole and all(type(x) is list and x and all(map(_is_number, x)) for x in answers):
        if min(y) < 0 or max(y) >= max(map(len, answers)):
            raise Unscorable("to match probabilities, the classes in `y` must be numbered from 0")
        return _score_classes([each.index(max(each)) for each in answers], y)
    _require_numbers([*answers, *y])
    if set(y) <= {0, 1} and all(0 <= each <= 1 for each in answers):
        return _score_classes([each >= 0.5 for each in answers], y)
    are_few = len(set(y)) <= max(2, min(MAX_CLASSES, len(y) // 4))
    if are_whole and are_few and all(each == int(each) for each in answers):
        return _score_classes(answers, y)
    return _score_numbers(answers, y)


def _require_numbers(values: Sequence[Any]) -> None:
    if not all(map(_is_number, values)):
        raise Unscorable("the predictions aren't single numbers, as in `y`")


def _score_numbers(answers: Sequence[Any], y: Sequence[Any]) -> Score:
    _require_numbers(answers)
    mean = fmean(y)
    spread = sum((each - mean) ** 2 for each in y)
    if spread < 1 / MAX_NUMBER:
        raise Unscorable("`y` has only one value")
    return Score(R2, [(a - b) ** 2 / spread for a, b in zip(answers, y, strict=True)], 0)


def _unwrap(value: Any) -> Any:
    return value[0] if type(value) is list and len(value) == 1 else value


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) and abs(value) < MAX_NUMBER


def _score_classes(answers: Sequence[Any], y: Sequence[Any]) -> Score:
    sizes = Counter(y)
    losses = [(a != b) / sizes[b] / len(sizes) for a, b in zip(answers, y, strict=True)]
    return Score(ACCURACY, losses, 1 / len(sizes))
