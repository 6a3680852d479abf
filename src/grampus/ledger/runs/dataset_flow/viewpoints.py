"""Finds what a reader of partitions comes after, and what it may not expect. Needs version 13."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from grampus.domain.datasets.partition_names import LOOSE
from grampus.domain.datasets.partition_selection import (
    Awaited,
    Histories,
    Selected,
    Viewpoint,
    find_mixed,
    find_passed_over,
    select_states,
)
from grampus.ledger.runs.dataset_flow.earlier_rules import (
    LATER_DATES,
    OLDER_STATE,
    find_later,
    find_older,
    names_many,
)
from grampus.ledger.runs.dataset_flow.inputs import Input, Inputs, Level
from grampus.ledger.runs.dataset_flow.writes import has_date
from grampus.ledger.runs.dataset_rows import read_given, read_selectors, reader_index
from grampus.ledger.runs.partition_rows import read_histories, read_viewpoint
from grampus.ledger.runs.story import listed
from grampus.storage.sqlite import Database

_WROTE_IN_THIS_ROUND = """
SELECT 1 FROM run r CROSS JOIN dataset_write w INDEXED BY dataset_write_by_top
ON w.name = ? AND w.top = r.id AND w.round = r.round WHERE r.id = ? LIMIT 1
"""
_LATER_DATE_BETWEEN = """
SELECT min(version) FROM dataset_write WHERE name = ?1 AND workflow = ?2 AND tick > ?3 AND top != ?4
AND version <= ?5 AND version > (SELECT min(base) FROM dataset_left WHERE run = ?4 AND name = ?1)
"""


def as_awaited(db: Database, left: Input) -> Awaited:
    """A later date can come between a run's writers, for example before a retry."""
    name, _, version = left.key
    later = db.value(_LATER_DATE_BETWEEN, (name, left.workflow, left.tick, left.top, version))
    return Awaited(left.tick, later - 1 if later else version)


def find_viewpoint(db: Database, inputs: Inputs, name: str) -> Viewpoint | None:
    """Returns None if nothing ties the reader to a version."""
    awaited = {
        workflow: as_awaited(db, each) for workflow, each in inputs.last_dates.get(name, {}).items()
    }
    earlier, run = inputs.before.get(name, {}).get(inputs.workflow), inputs.top.run
    own = earlier if earlier and earlier.writer else inputs.bases.get(name)
    if own is None or own.key.trial:
        return Viewpoint(awaited) if awaited else None
    awaited[inputs.workflow] = as_awaited(db, own)
    reused = db.query("SELECT top FROM dataset_left WHERE run = ? AND name = ?", (run, name))
    return Viewpoint(
        awaited,
        inputs.workflow,
        tuple(sorted({run, *(top for (top,) in reused)})),
        own.key.version,
        is_fresh=own is earlier and db.one(_WROTE_IN_THIS_ROUND, (name, run)) is not None,
        is_dated=has_date(db, run),
    )


def describe_surprises(
    db: Database, levels: list[Level], name: str, has_own_partitions: Callable[[], bool]
) -> str:
    """Returns the warning about the partitions that a starting attempt reads, or "". The last
    argument says whether its read would pass the third rule of `format: 3`, which is slow."""
    run, index, graph, _ = levels[0]
    reader = reader_index(graph, index)
    key = read_given(db, run, reader, name)
    if key is None or key.trial or name in graph.latest_of(index):
        return ""
    selectors = read_selectors(db, run, index, name)
    if view := read_viewpoint(db, run, reader, name):
        histories = read_histories(db, key, selectors, view.floor)
        selected = select_states(view, histories, set(selectors))
        if warning := _describe_selected(name, view, histories, selected):
            return warning
        if (names := _listed(name, find_older(view, histories, selected))) and has_own_partitions():
            return OLDER_STATE.format(names=names)
    if names_many(db, key, selectors):
        inputs, later = Inputs(db, levels), set[str]()
        for workflow, left in inputs.last_dates.get(name, {}).items():
            if workflow != inputs.workflow:
                later.update(find_later(db, name, selectors, workflow, as_awaited(db, left)))
        if (names := _listed(name, later)) and not has_own_partitions():
            return LATER_DATES.format(names=names, dataset=name)
    return ""


def _describe_selected(name: str, view: Viewpoint, histories: Histories, selected: Selected) -> str:
    if names := _listed(name, selected.expired):
        return f"what it should read of {names} is no longer kept, so it gets the latest version"
    if names := _listed(name, find_mixed(view, histories, selected)):
        return (
            f"another date has written {names} since its own, and it gets that newer data. If"
            " each run replaces the data, rerun its date's writer first. If runs only add to"
            f" it, use {name}@latest in `reads`"
        )
    if names := _listed(name, find_passed_over(view, histories, selected)):
        return (
            f"it reads what its run has written, so it doesn't see the change to {names} since"
            f" then. To read the newest version, use {name}@latest in `reads`"
        )
    return ""


def _listed(dataset: str, partitions: Iterable[str]) -> str:
    names = [f"{dataset}/{each}" for each in sorted(partitions) if each != LOOSE]
    return listed(names) if names else ""
