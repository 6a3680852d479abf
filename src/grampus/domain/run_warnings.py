"""The warnings of a run: what it lost, replaced or skipped without failing."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated

from msgspec import Meta

#: Maximum length of a warning, in characters.
MAX_WARNING_LENGTH = 1_500
#: How the warning about the failed elements of a map begins, and how many of them it names.
TOLERATED, NAMED_ELEMENTS = "as `max_failed` allows,", 5
#: How the warning begins about output that a worker could not write, as on a full disk.
MISSING_OUTPUT = "a part of its log is missing"
#: How many different warnings are kept. All attempts and elements of a task share its limit.
MAX_TASK_WARNINGS, MAX_RUN_WARNINGS = 10, 100
#: Takes the place of the warnings beyond a limit.
TOO_MANY_WARNINGS = "there are more warnings than a run can list"

WarningTexts = Annotated[
    tuple[Annotated[str, Meta(max_length=MAX_WARNING_LENGTH)], ...],
    Meta(max_length=MAX_TASK_WARNINGS + 1),
]


def within_limits(texts: Iterable[str]) -> WarningTexts:
    """Returns the warnings of an attempt without repetitions, cut to fit into its report."""
    unique = list(dict.fromkeys(map(_shortened, texts)))
    if len(unique) > MAX_TASK_WARNINGS:
        return (*unique[:MAX_TASK_WARNINGS], TOO_MANY_WARNINGS)
    return tuple(unique)


def _shortened(text: str) -> str:
    return text if len(text) <= MAX_WARNING_LENGTH else text[: MAX_WARNING_LENGTH - 1] + "…"


def describe_tolerated(names: list[str], failed: int, total: int) -> str:
    """Returns the warning of a map with failed elements. `names` has at least the first ones."""
    more = f" and {failed - NAMED_ELEMENTS:,} more" if failed > NAMED_ELEMENTS else ""
    return (
        f"{TOLERATED} {failed:,} of {total:,} elements failed, and left null in its result:"
        f" {', '.join(names[:NAMED_ELEMENTS])}{more}"
    )
