"""Tells a real difference in a rate from chance."""

from __future__ import annotations

import math


def is_above(hits: int, count: int, share: float, chance: float) -> bool:
    """Returns True if `hits` of `count` are significantly more than `share`: if each one had the
    probability `share`, so many hits would have a probability below `chance` (binomial test)."""
    if hits <= count * share or share >= 1:
        return False
    if share <= 0:
        return hits > 0
    # The first term of the binomial distribution from `hits` on. The next ones become smaller.
    term = math.exp(
        math.lgamma(count + 1) - math.lgamma(hits + 1) - math.lgamma(count - hits + 1)
        + hits * math.log(share) + (count - hits) * math.log1p(-share)
    )  # fmt: skip
    total = 0.0
    for number in range(hits, count + 1):
        total += term
        if total >= chance or term < total * 1e-6:
            break
        term *= (count - number) / (number + 1) * share / (1 - share)
    return total < chance


def exceeds(hits: int, count: int, other_hits: int, other_count: int, chance: float) -> bool:
    """Returns True if `hits` of `count` are a significantly larger share than `other_hits` of
    `other_count` (Fisher's exact test)."""
    if hits * other_count <= other_hits * count:
        return False
    both = hits + other_hits
    all_ways = _log_ways(count + other_count, both)
    total = 0.0
    for number in range(hits, min(count, both) + 1):
        term = math.exp(_log_ways(count, number) + _log_ways(other_count, both - number) - all_ways)
        total += term
        if total >= chance or term <= total * 1e-6:
            break
    return total < chance


def _log_ways(count: int, chosen: int) -> float:
    return math.lgamma(count + 1) - math.lgamma(chosen + 1) - math.lgamma(count - chosen + 1)
