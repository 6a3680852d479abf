"""Decides whether an output differs by more than retraining explains.

The yardstick is chance: how much the answers to two unrelated requests differ.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator
from statistics import StatisticsError, correlation, fmean, linear_regression
from typing import Any

from grampus.domain.cluster.significance import is_above
from grampus.server.preflight.comparison.findings import Finding, Weight
from grampus.server.preflight.comparison.values import Value, Values, distance, find_spread

#: Fewer rows prove no disagreement.
LEAST_ROWS = 5
#: So many rows that all change in the same way are no accident.
CLEAR_ROWS = 8
ALMOST_ALL = 0.75
#: The shares of chance at which answers count as unrelated, and at which they get a warning.
UNRELATED, SUSPICIOUS = 0.8, 0.65
#: Honest retrainings keep more than this share of a number's variation, and of a label's rows.
LEAST_KEPT = 0.6
#: No retraining changes numbers by this factor. For one or two rows, it is twice as high.
OTHER_SCALE = 10


def is_almost_all(hits: int, rows: int) -> bool:
    """Two weak but honest models can disagree on a third of the rows."""
    return hits >= ALMOST_ALL * rows and is_above(hits, rows, 1 / 3, 0.005)


def check_constant(values: Values, *, is_whole_answer: bool) -> Iterator[Finding]:
    """A rare label can be absent by chance, which is likelier if other outputs still vary."""
    if values.is_constant and values.exceptions:
        is_clear = values.exceptions >= (3 if is_whole_answer else CLEAR_ROWS)
        text = f"{values.name} is constant, unlike in the live version"
        yield Finding(Weight.FAULT if is_clear else Weight.WARNING, text)


def check_label_set(values: Values, known: Collection[Any]) -> Iterator[Finding]:
    """`known` are labels that the live version has, even if it didn't return them here."""
    before, after = values.seen, Counter(each for value in values.new.values() for each in value)
    gained = {x: n for x, n in after.items() if x not in before and x not in known}
    lost = {x: n for x, n in before.items() if x not in after}
    is_closed = 5 * len(before) <= len(values.live)
    is_respelled = {_spelling(x) for x in gained} & {_spelling(x) for x in lost}
    is_renamed = is_closed and any(
        lost.get(old[0]) == gained.get(new[0]) == rows >= 3
        for (old, new), rows in _count_moves(values).items()
    )
    if is_respelled or is_renamed:
        yield Finding(Weight.FAULT, f"{values.name} has different labels")
    elif is_closed and gained:
        weight = Weight.FAULT if max(gained.values()) >= CLEAR_ROWS else Weight.WARNING
        yield Finding(weight, f"{values.name} has a label that the live version didn't return")
    if is_closed and lost and not values.is_constant and not (is_respelled or is_renamed):
        weight = Weight.FAULT if max(lost.values()) >= CLEAR_ROWS else Weight.WARNING
        yield Finding(weight, f"{values.name} lacks a label that the live version returns")


def _spelling(label: Any) -> str:
    return str(label).strip().casefold()


def _count_moves(values: Values) -> Counter[tuple[Value, Value]]:
    return Counter((each, values.new[id]) for id, each in values.live.items())


def check_labels(values: Values) -> Iterator[Finding]:
    rows, moves = len(values.live), _count_moves(values)
    before, after = Counter(values.live.values()), Counter(values.new.values())
    if any(len(each) > 1 for each in before):
        yield from _check_lists(values)
        return
    changed = sum(count for (old, new), count in moves.items() if old != new)
    chance = rows - sum(count * after[label] for label, count in before.items()) / rows
    text = f"{values.name} differs in {changed} of {rows} rows"
    moved = {(a, b): n for (a, b), n in moves.items() if a != b and n >= ALMOST_ALL * before[a]}
    if any(moved.get((b, a), 0) > 1 and n >= LEAST_ROWS for (a, b), n in moved.items()):
        yield Finding(Weight.FAULT, f"two labels of {values.name} have changed places")
    elif changed > rows / 2 and _are_close_counts(values):
        yield Finding(Weight.WARNING, text)
    elif is_almost_all(changed, rows):
        yield Finding(Weight.DISAGREEMENT, text)
    elif changed >= UNRELATED * chance and is_above(changed, rows, 0.3, 0.005):
        yield Finding(Weight.DISAGREEMENT, f"{text}, about as often as by chance")
    elif changed > rows / 2 or changed >= max(min(rows / 5, 0.9 * chance), CLEAR_ROWS):
        yield Finding(Weight.DIFFERENCE, text)
    elif any(n - before[x] >= max(before[x], rows / 8, CLEAR_ROWS) for x, n in after.items()):
        yield Finding(Weight.DIFFERENCE, f"a label of {values.name} is at least twice as frequent")


def check_rarer_labels(values: Values, extras: Collection[int]) -> Iterator[Finding]:
    """The requests in `extras` were chosen for their live label, so they can only lose it."""
    rows = [id for id in values.live if id.request not in extras]
    before, after = (Counter(side[id] for id in rows) for side in (values.live, values.new))
    gained = {values.new[id] for id in rows if values.new[id] != values.live[id]}
    for label in before.keys() - gained:
        if after[label] <= min(LEAST_KEPT * before[label], before[label] - LEAST_ROWS):
            yield Finding(Weight.DIFFERENCE, f"a label of {values.name} is much rarer than before")


def _are_close_counts(values: Values) -> bool:
    """Integers may be amounts, which honest versions often round to neighboring values."""
    if len(values.seen) < CLEAR_ROWS or not values.offsets:
        return False
    return fmean(map(abs, values.offsets)) < SUSPICIOUS * values.spread


def check_offset(values: Values) -> Iterator[Finding]:
    """Finds classes that are numbered from 1 instead of 0, however many there are."""
    for _, rows in Counter(values.offsets).most_common(1):
        if values.is_offset and is_almost_all(rows, len(values.live)):
            text = f"{values.name} is off by the same amount in {rows} of {len(values.live)} rows"
            yield Finding(Weight.DISAGREEMENT, text)


def check_variety(values: Values) -> Iterator[Finding]:
    """Finds numbers that are clipped, and a fallback that replaces many answers."""
    before, after = (max(Counter(side.values()).values()) for side in (values.live, values.new))
    if after - before >= max(len(values.live) / 4, CLEAR_ROWS):
        text = f"{values.name} has the same value in {after} of {len(values.live)} rows"
        yield Finding(Weight.WARNING, text)


def _check_lists(values: Values) -> Iterator[Finding]:
    """Two good rankings differ somewhere, but they have items in common."""
    rows = [(each, values.new[id]) for id, each in values.live.items()]
    moved = sum(
        fmean([a != b for a, b in zip(old, new, strict=False)]) >= ALMOST_ALL for old, new in rows
    )
    foreign = sum(set(old).isdisjoint(new) for old, new in rows)
    if is_almost_all(moved, len(rows)):
        is_clear = len(values.seen) <= 2 or is_almost_all(foreign, len(rows))
        text = f"most items of {values.name} differ in {moved} of {len(rows)} rows"
        yield Finding(Weight.DISAGREEMENT if is_clear else Weight.WARNING, text)


def check_numbers(values: Values, changed: int, *, is_score: bool) -> Iterator[Finding]:
    """`changed` is the number of rows that differ by more than the tolerance."""
    rows = len(values.live)
    if _is_reversed(values):
        text = f"{values.name} is high where the live version's is low"
        yield Finding(Weight.DISAGREEMENT, text)
        return
    if values.may_be_ids:
        yield from _check_lists(values)
        return
    gaps = [distance(each, values.new[id]) - values.noise for id, each in values.live.items()]
    gap = fmean(gaps)
    # If all requests are alike, the spread is no yardstick.
    chance = max(values.spread, (0.05 if rows >= LEAST_ROWS else 1) * values.size)
    text = f"{values.name} is far from the live version's, and differs in {changed} of {rows} rows"
    is_aligned = len({len(each) for each in values.live.values()}) == 1
    nearly_all = min(0.97 * rows, rows - 2)  # A busy node replays few requests.
    is_shifted = changed >= max(nearly_all, CLEAR_ROWS) and gap >= chance / 3
    outliers = sum(each > 2.5 * chance for each in gaps)
    very_far = f"{values.name} is very far from the live version's in {outliers} of {rows} rows"
    if is_aligned and gap >= UNRELATED * chance and is_almost_all(changed, rows):
        yield Finding(Weight.DISAGREEMENT, text)
    elif is_aligned and _has_other_scale(values):
        yield Finding(Weight.DISAGREEMENT, f"{values.name} is on another scale than the live one's")
    elif is_score and changed <= rows / 3:
        if _are_unrelated_scores(values):
            yield Finding(Weight.DIFFERENCE, f"{values.name} is unrelated to the live version's")
    elif changed >= CLEAR_ROWS and find_spread(values.new) < values.spread / 10:
        yield Finding(Weight.DISAGREEMENT, f"{values.name} is almost constant")
    elif outliers >= max(rows / 2, 3):
        yield Finding(Weight.DISAGREEMENT, very_far)
    elif is_shifted:
        yield Finding(Weight.WARNING, text)
    elif outliers >= max(rows / 20, 3):
        yield Finding(Weight.WARNING, very_far)
    elif changed and gap >= SUSPICIOUS * chance:
        yield Finding(Weight.DIFFERENCE, text)


def _has_other_scale(values: Values) -> bool:
    """A wrong unit shows even in a single row. Small probabilities vary that much by themselves."""
    if values.is_probability and all(0 <= x <= 1 for each in values.new.values() for x in each):
        return False
    rows = len(values.live)
    factor = OTHER_SCALE * (1 if rows >= 3 else 2)
    sizes = [
        (fmean(map(abs, each)), fmean(map(abs, values.new[id]))) for id, each in values.live.items()
    ]
    sizes = [(old, new) for old, new in sizes if old or new]
    larger = sum(0 < factor * old < new for old, new in sizes)
    smaller = sum(0 < factor * new < old for old, new in sizes)
    return max(larger, smaller) >= max(ALMOST_ALL * len(sizes), 1)


def check_sensitivity(values: Values) -> Iterator[Finding]:
    """A model that has lost a feature or some of its labels stays closer to the average."""
    most = 2 if values.is_probability else 1
    is_single = all(len(each) <= most for each in values.live.values())
    if not is_single or values.exceptions < 3 * CLEAR_ROWS or values.noise > values.spread / 10:
        return
    live, new = ([each[-1] for each in side.values()] for side in (values.live, values.new))
    if max(live) - min(live) <= (0.05 if values.is_probability else 1e-6 * (1 + values.size)):
        return
    if (kept := linear_regression(live, new).slope) < LEAST_KEPT:
        text = f"follows only {100 * max(kept, 0):.0f} % of the live version's variation"
        yield Finding(Weight.DIFFERENCE, f"{values.name} {text}, so check its features and labels")


def check_generated(values: Values) -> Iterator[Finding]:
    """Only a person can judge the wording, but text that is cut off or runs on is easy to see."""
    before, after = (
        fmean(len(str(each)) for value in side.values() for each in value)
        for side in (values.live, values.new)
    )
    if len(values.live) >= CLEAR_ROWS and not before / 3 <= after <= 3 * before:
        text = f"{values.name} has {after:.0f} characters on average, instead of {before:.0f}"
        yield Finding(Weight.WARNING, text)


def _is_reversed(values: Values) -> bool:
    return values.exceptions >= 2 * CLEAR_ROWS and _correlate(values) < -0.7


def _are_unrelated_scores(values: Values) -> bool:
    """The probabilities of a rare event are all small, so even random ones are close."""
    is_binary = all(len(each) <= 2 for each in values.live.values())
    is_telling = values.exceptions >= 5 * CLEAR_ROWS and values.spread > 0.01
    return is_binary and is_telling and _correlate(values) < 0.25


def _correlate(values: Values) -> float:
    live, new = ([each[0] for each in side.values()] for side in (values.live, values.new))
    try:
        return correlation(live, new)
    except StatisticsError:  # One of them is constant.
        return 0
