"""Selects the planned ticks that a backfill runs, by their previous outcomes."""

from __future__ import annotations

from typing import Literal

#: Which ticks get a run: those that have not succeeded, those whose runs failed, or all.
#: A backfill of outdated ticks has a list of them instead, and only `RepairOutdated` starts one.
Selected = Literal["missing", "failed", "all", "outdated"]
#: Outcomes of a tick: it has succeeded, one of its runs has not ended, or its runs failed. The
#: outcome is 0 if it has no run, or if its runs were cancelled.
DONE, LIVE, BAD = 3, 2, 1


def is_wanted(selected: str, result: int) -> bool:
    """Returns True if a tick with the outcome `result` gets a run."""
    if selected == "missing":
        return result < LIVE
    return selected == "all" or result == BAD
