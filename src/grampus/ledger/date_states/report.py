"""Reports the dates of a pipeline: how many have each state, and why some aren't done."""

from __future__ import annotations

import heapq
from collections import Counter
from typing import NamedTuple

from grampus.domain.access.visible import Visible
from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.date_states.causes import Causes
from grampus.ledger.date_states.pipeline import read_pipeline
from grampus.ledger.date_states.states import DateStates, State
from grampus.ledger.date_states.summary import count_states, current_states, run_of
from grampus.ledger.runs.partition_rows import as_json
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.succeeded_ticks.apply import name_in_data
from grampus.storage.sqlite import Database

_DONE = """
SELECT count(*) FROM data WHERE name = ? AND tick NOT IN (SELECT value FROM json_each(?))
"""


class ReportedDate(NamedTuple):
    schedule: str
    tick: int
    tz: str
    state: State
    why: str
    run: str
    #: The unfinished dates that it uses, as far as the caller may see them.
    waits_for: list[Date]


class DateReport(NamedTuple):
    #: By schedule. It leaves out those without any date.
    counts: dict[str, Counter[State]]
    #: The oldest first, because later ones often wait for those.
    unfinished: list[ReportedDate]
    more: int


def read_report(queries: RunQueries, workflow: str, visible: Visible, limit: int) -> DateReport:
    """Reports a workflow and all that depend on it, or all workflows for ""."""
    pipeline = read_pipeline(queries, workflow) if workflow else None

    def is_wanted(schedule: str) -> bool:
        name = workflow_of(schedule)
        return visible.has(name) and (pipeline is None or name in pipeline)

    states = current_states(queries)
    counts = _count_with_done(queries.database, states)
    dates = [date for date in states.dates if is_wanted(date[0])]
    causes, listed = Causes(queries, states, visible), []
    for date in heapq.nsmallest(limit, dates, key=lambda date: (date[1], date[0])):
        state, zone = states.dates[date], causes.zone_of(date[0])
        inputs = [each for each in state.waits_for if visible.has(workflow_of(each[0]))]
        why = causes.describe(date)
        listed.append(ReportedDate(*date, zone, state.state, why, run_of(state), inputs))
    shown = {name: counts[name] for name in sorted(counts) if is_wanted(name)}
    return DateReport(shown, listed, len(dates) - len(listed))


def _count_with_done(db: Database, states: DateStates) -> dict[str, Counter[State]]:
    counts = count_states(states)
    unfinished: dict[str, list[int]] = {name: [] for name in counts}
    for name, tick in states.dates:
        unfinished[name].append(tick)
    for (name,) in db.query("SELECT workflow FROM schedule"):
        if done := db.value(_DONE, (name_in_data(name), as_json(unfinished.get(name, [])))):
            counts.setdefault(name, Counter())["done"] = done
    return counts
