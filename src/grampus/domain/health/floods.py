"""Decides whether a workflow has so many unfinished runs that it is probably a mistake."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from grampus.domain.health.condition import Condition

KIND = "many_runs"
#: The condition begins at this many unfinished runs, and ends below half of them.
MIN_RUNS = 5_000


def judge_floods(counts: Mapping[str, int], known: Collection[str]) -> Iterator[Condition]:
    """`counts` is by workflow, and `known` has those that have the condition already."""
    for name, count in counts.items():
        if count >= (MIN_RUNS // 2 if name in known else MIN_RUNS):
            yield Condition(
                KIND,
                name,
                f"{name} has thousands of unfinished runs",
                f"if they were started by mistake, hold them with grampus workflow pause {name},"
                f" and then run: grampus run cancel --workflow {name}. Resume it afterwards",
                "warning",
            )
