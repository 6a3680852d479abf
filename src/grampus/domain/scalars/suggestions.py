"""Suggests the most similar known name for an unknown one, for error messages.

A suggestion compares a name with all known ones. Code that checks many names of one input runs
within `few_suggestions`, so that thousands of wrong names do not take minutes.
"""

from __future__ import annotations

import heapq
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from itertools import islice

#: Maximum number of suggestions for one input.
MAX_SUGGESTIONS = 20
#: A comparison with this many known names counts as one more suggestion.
_NAMES_PER_SUGGESTION = 2_000
#: Number of names that are compared exactly, and that a message lists.
_MAX_CANDIDATES = _MAX_LISTED = 50

#: Holds the number of suggestions that are left for the current input.
_left: ContextVar[list[int] | None] = ContextVar("grampus_suggestions", default=None)


@contextmanager
def few_suggestions(limit: int = MAX_SUGGESTIONS) -> Iterator[None]:
    """Within it, `did_you_mean` searches `limit` times, and then suggests nothing. An inner use
    shares the count of the outer one, unless its `limit` is 0. Also works as a decorator."""
    token = _left.set((_left.get() if limit else None) or [limit])
    try:
        yield
    finally:
        _left.reset(token)


def did_you_mean(name: str, known: Iterable[str]) -> str:
    """Returns " (did you mean `x`?)" with the most similar name, or "" if none is similar."""
    import difflib  # Imported late, because it is only needed for errors.

    left = _left.get() or [1]
    if left[0] <= 0:
        return ""
    name, names = name[:200], list(known)
    left[0] -= 1 + len(names) // _NAMES_PER_SUGGESTION
    if len(names) > _MAX_CANDIDATES:
        names = _candidates(name, names)
    found = difflib.get_close_matches(name, names, 1)
    if not found and any(each != each.casefold() for each in (name, *names)):
        # For difflib, `CARRIER` has nothing in common with `carrier`.
        spelled = {each.casefold(): each for each in names}
        found = [spelled[each] for each in difflib.get_close_matches(name.casefold(), spelled, 1)]
    return f" (did you mean `{found[0]}`?)" if found else ""


def _candidates(name: str, names: list[str]) -> list[str]:
    """Returns the names that share the most pairs of characters with `name`."""
    name = name.casefold()
    pairs = {name[at : at + 2] for at in range(len(name) - 1)}

    def likeness(other: str) -> int:
        return 2 * sum(map(other.casefold().__contains__, pairs)) - abs(len(other) - len(name))

    return heapq.nlargest(_MAX_CANDIDATES, names, key=likeness)


def list_names(names: Collection[str]) -> str:
    """Returns the names with commas between them; of a long list only the first ones."""
    more = len(names) - _MAX_LISTED
    return ", ".join(islice(names, _MAX_LISTED)) + (f" and {more} more" if more > 0 else "")
