"""Decides whether the next version of a model handles fewer requests than the live one.

The gateway sends the live version each request that the next one refuses or has no proper output
for. Only those that the live version handles count, so bad requests can't get a version rejected.
"""

from __future__ import annotations

from itertools import accumulate

from msgspec.structs import replace

from grampus.domain.answer_quality import LISTED, count_blanks
from grampus.domain.cluster.significance import exceeds, is_above
from grampus.protocol import VersionTraffic

#: The share of the requests that a version may miss.
TOLERANCE = 0.01
#: The limit for `chance` in the comparison of shares, which a rollout makes several times.
MAX_CHANCE = 0.001
_LEAST_MISSED = 2
#: For a step that has run out of time: the chance that is enough, and too few requests to pass.
_LIKELY, _FEW = 0.1, 10


def without_pinned(traffic: VersionTraffic) -> VersionTraffic:
    """A caller who names a version could otherwise send all bad requests to one of them."""
    requests, failed = traffic.requests - traffic.pinned, traffic.failed - traffic.pinned_failed
    return replace(traffic, requests=requests, failed=failed)


def count_valid(traffic: VersionTraffic) -> int:
    """Returns the number of requests that this version or the live one could take."""
    unusable = traffic.invalid + traffic.non_finite
    return traffic.good + traffic.empty + min(unusable, traffic.missed)


def find_misses(live: VersionTraffic, following: VersionTraffic, chance: float) -> str:
    """Returns why the next version is rejected, or ""."""
    live, following = _by_same_output(live, following)
    valid = count_valid(following)
    # A miss can arrive in a later report than its request, and so in another step.
    missed = min(following.missed, valid)
    if missed < _LEAST_MISSED or not is_above(missed, valid, TOLERANCE, chance):
        return ""
    if not _is_worse_overall(live, following, min(chance, MAX_CHANCE)):
        return ""
    return _describe_misses(live, following, missed)


def _describe_misses(live: VersionTraffic, following: VersionTraffic, missed: int) -> str:
    return (
        f"it {_name_fault(live, following)} {missed} of {count_valid(following)} requests"
        " that the live version handles"
    )


def is_in_doubt(live: VersionTraffic, following: VersionTraffic) -> bool:
    """Returns True if the version misses too many requests, unless the live one misses as many."""
    valid = count_valid(following)
    has_misses = is_above(min(following.missed, valid), valid, TOLERANCE, MAX_CHANCE)
    return has_misses and _is_worse_overall(*_by_same_output(live, following), 0.5)


def find_doubt(live: VersionTraffic, following: VersionTraffic, share: float) -> str | None:
    """Judges a step that has run out of time, whose few requests rarely prove anything. Returns
    what speaks against the version, "" if the callers may be at fault, or None. `share` is the
    part of the requests that it should get."""
    valid, everybody = count_valid(following), live.predictions + following.requests
    if following.requests < _FEW and is_above(
        live.predictions, everybody, 1 - share / 2, MAX_CHANCE
    ):
        return f"it answered only {following.requests} of {everybody} requests"
    is_likely_worse = _is_worse_overall(*_by_same_output(live, following), _LIKELY)
    missed = min(following.missed, valid)
    if is_above(missed, valid, TOLERANCE, _LIKELY):
        return _describe_misses(live, following, missed) if is_likely_worse else ""
    # The live version's answers to these may still be on their way.
    return "" if is_likely_worse and following.invalid + following.non_finite > missed else None


def count_unchecked(live: VersionTraffic, following: VersionTraffic) -> int:
    """Returns how many of a version's refusals and NaNs have had no second opinion. The live
    version's counts are those of the same period."""
    answered = min(following.repeated, live.requests - live.predictions - live.failed - live.left)
    return max(0, _count_unusable(following) - max(following.missed, answered))


def lacks_opinions(live: VersionTraffic, following: VersionTraffic) -> bool:
    """Returns True if the live version refuses far less, but is too slow to prove the misses."""
    unchecked, usual = count_unchecked(live, following), _count_unusable(live)
    return exceeds(unchecked, following.predictions, usual, live.predictions, MAX_CHANCE)


def is_unusual(unchecked: int, its: VersionTraffic, before: VersionTraffic, chance: float) -> bool:
    """Compares a version's unchecked refusals with the predecessor's earlier requests. One without
    requests counts as refusing 5 % of them."""
    allowed = TOLERANCE + (_count_unusable(before) + 1) / (before.predictions + 20)
    return unchecked >= _LEAST_MISSED and is_above(unchecked, its.predictions, allowed, chance)


def _count_unusable(traffic: VersionTraffic) -> int:
    return traffic.invalid + traffic.non_finite


def _by_same_output(
    live: VersionTraffic, following: VersionTraffic
) -> tuple[VersionTraffic, VersionTraffic]:
    """Counts only one output's empty values, so that an optional output doesn't hide them."""
    if not all(0 < x.filled.get(LISTED, 0) == x.good + x.empty for x in (live, following)):
        return live, following
    usual, its = count_blanks(live.filled, following.filled)
    return _with_empty(live, usual), _with_empty(following, its)


def _with_empty(traffic: VersionTraffic, most: int) -> VersionTraffic:
    empty = min(traffic.empty, most)
    return replace(traffic, good=traffic.good + traffic.empty - empty, empty=empty)


def _is_worse_overall(live: VersionTraffic, following: VersionTraffic, chance: float) -> bool:
    """Two equally good versions can miss different requests, such as two detectors that find
    nothing in different images. If the live version has missed none, that can't be the reason."""
    if live.good == live.predictions:
        return True
    pairs = zip(accumulate(_faults(following)), accumulate(_faults(live)), strict=True)
    return any(
        exceeds(its, following.predictions, usual, live.predictions, chance) for its, usual in pairs
    )


def _faults(traffic: VersionTraffic) -> tuple[int, int, int]:
    return traffic.invalid, traffic.non_finite, traffic.empty


def _name_fault(live: VersionTraffic, following: VersionTraffic) -> str:
    scale = following.predictions / max(live.predictions, 1)
    excess = (
        its - usual * scale for its, usual in zip(_faults(following), _faults(live), strict=True)
    )
    names = "refused", "returned NaN, infinity or null for", "returned empty values for"
    return max(zip(excess, names, strict=True))[1]
