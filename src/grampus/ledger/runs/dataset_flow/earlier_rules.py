"""Warns where the rules from before `format: 3` give a reader rows that it hardly means.

Those rules are frozen, so the reader still gets the rows. Each warning names the way out.
"""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.datasets.partition_names import depth_of, is_pattern
from grampus.domain.datasets.partition_selection import (
    ABSENT,
    Awaited,
    Histories,
    Selected,
    Viewpoint,
)
from grampus.ledger.runs.dataset_rows import VersionKey
from grampus.ledger.runs.partition_rows import IN_VERSION, query_states, read_depth
from grampus.storage.sqlite import Database

OLDER_STATE = (
    "a later date has changed {names}, but it gets the state from before that. With `format: 3`, it"
    " gets the newest rows, and is outdated when they change"
)
LATER_DATES = (
    "it gets {names} from later dates than the one that it waited for. If it filters by date or"
    " wants all days, use {dataset}@latest in `reads`. Otherwise name each date's own days, as"
    " `format: 3` requires"
)


def find_older(view: Viewpoint, histories: Histories, selected: Selected) -> list[str]:
    """Returns the partitions with a change by another run that the reader doesn't get."""
    return [
        part
        for part, states in histories.items()
        if any(
            each.outdates and each.first not in selected.shown and each.top not in view.own_runs
            for each in states
        )
    ]


def names_many(db: Database, key: VersionKey, selectors: Sequence[str]) -> bool:
    """Returns True for a partitioned dataset's bare name, a pattern or a folder of partitions."""
    if (depth := read_depth(db, key)) is None:
        return False
    return not selectors or any(is_pattern(each) or depth_of(each) < depth for each in selectors)


def find_later(
    db: Database, name: str, selectors: Sequence[str], workflow: str, awaited: Awaited
) -> list[str]:
    """Returns the partitions that later dates of a workflow have written before the awaited date
    did. Its reader sees those, for example after a reload."""
    condition = f"{IN_VERSION} AND p.content > {ABSENT} AND p.is_dated AND p.date > {awaited.date}"
    key = VersionKey(name, "", awaited.version)
    states = query_states(db, "p.workflow", condition, key, selectors)
    return [part for part, writer in states if writer == workflow]
