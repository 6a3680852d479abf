"""Lists and counts the states of dates, for everything that shows them."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import NamedTuple
from weakref import WeakKeyDictionary

from grampus.domain.access.visible import Visible
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.date_states.causes import Causes
from grampus.ledger.date_states.declared import Declarations
from grampus.ledger.date_states.states import DateState, DateStates, State, read_states
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.tick_uses import read_tick_use

#: Pages and monitors keep asking, so each reader remembers the templates that it has rendered.
_declarations = WeakKeyDictionary[RunQueries, Declarations]()


class ShownDate(NamedTuple):
    state: State
    why: str
    #: Its newest run if that hasn't succeeded, or "".
    run: str = ""


def current_states(queries: RunQueries) -> DateStates:
    """Returns the states as of the newest change in the ledger."""
    return read_states(queries, queries.newest_time() or 0, declarations_of(queries))


def declarations_of(queries: RunQueries) -> Declarations:
    return _declarations.setdefault(queries, Declarations())


def count_states(states: DateStates) -> dict[str, Counter[State]]:
    """Returns the schedules that have unfinished dates."""
    counts = defaultdict[str, Counter[State]](Counter)
    for (schedule, _), date in states.dates.items():
        counts[schedule][date.state] += 1
    return dict(counts)


def count_by_workflow(queries: RunQueries) -> defaultdict[str, Counter[State]]:
    counts = defaultdict[str, Counter[State]](Counter)
    for schedule, states in count_states(current_states(queries)).items():
        counts[workflow_of(schedule)] += states
    return counts


def count_outdated(queries: RunQueries) -> Counter[str]:
    """Returns how many dates of each schedule are outdated."""
    dates = current_states(queries).dates
    return Counter(schedule for (schedule, _), date in dates.items() if date.state == "outdated")


def describe_ticks(queries: RunQueries, schedule: str, visible: Visible) -> dict[int, ShownDate]:
    """Returns the dates of a schedule that aren't done. A run by hand counts for every schedule."""
    states = current_states(queries)
    causes = Causes(queries, states, visible)
    return {
        tick: ShownDate(date.state, causes.describe((name, tick)), run_of(date))
        for (name, tick), date in states.dates.items()
        if name in (schedule, workflow_of(schedule))
    }


def run_of(date: DateState) -> str:
    return date.due.run if date.due else ""


def left_behind(queries: RunQueries) -> DateStates:
    """Returns the dates that only a repair will finish, unless somebody has kept them from running.
    The next run of a workflow that doesn't use its tick makes up for the last one."""
    db = queries.database
    states = current_states(queries)
    schedules = {schedule for schedule, _ in states.dates}
    dated = {each for each in schedules if read_tick_use(db, queries.graph, each).is_dated}
    dates = {
        (schedule, tick): date
        for (schedule, tick), date in states.dates.items()
        if date.state == "outdated" or (schedule in dated and _is_unintended(date))
    }
    return states._replace(dates=dates)


def _is_unintended(date: DateState) -> bool:
    is_intended = date.due is None or date.due.kind in ("paused", "excluded", "cancelled")
    return date.state in ("failed", "missing") and not is_intended
