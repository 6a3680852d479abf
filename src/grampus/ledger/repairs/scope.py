"""Finds the unfinished dates that a repair is about."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping

from grampus.domain.datasets.date_names import NamedUse
from grampus.domain.datasets.selector_index import SelectorIndex
from grampus.domain.schedules.needs import Need
from grampus.domain.schedules.outdated import Date, reach
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.backfills.repair_commands import NO_END, Scope
from grampus.ledger.date_states.states import DateState
from grampus.ledger.date_states.summary import declarations_of
from grampus.ledger.date_states.users import DateUsers
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.succeeded_ticks.tick_links import names_of


def users_by_input(dates: Mapping[Date, DateState]) -> dict[Date, list[Date]]:
    users = defaultdict[Date, list[Date]](list)
    for date, state in dates.items():
        for each in state.waits_for:
            users[each].append(date)
    return users


def choose_dates(queries: RunQueries, dates: Mapping[Date, DateState], scope: Scope) -> set[Date]:
    """Returns the scope's own dates, and with `dependents` those that depend on them."""
    own = set(filter(scope.covers, dates))
    if not scope.dependents:
        return own
    pipeline = set(scope.pipeline)
    if (scope.first, scope.last) == (-NO_END, NO_END):
        return own | {date for date in dates if workflow_of(date[0]) in pipeline}
    starts = {date for date in dates if scope.first <= date[1] <= scope.last}
    starts = {date for date in starts if workflow_of(date[0]) in pipeline}
    users = users_of_range(queries, scope)
    others = {x: dates[x] for x in dates.keys() - starts if workflow_of(x[0]) in pipeline}
    starts.update(_going_to_use(queries, others, users))
    found = reach(own | starts | users, users_by_input(dates))
    return own | {date for date in found & dates.keys() if workflow_of(date[0]) in pipeline}


def _going_to_use(
    queries: RunQueries, dates: Mapping[Date, DateState], inputs: set[Date]
) -> Iterator[Date]:
    """Yields the due dates whose definition names one of the `inputs`, such as the summary of a
    week that began earlier. They haven't succeeded, so no link leads to them."""
    due = {date: each.due for date, each in dates.items() if each.due is not None}
    if not due:
        return
    users, declarations = DateUsers(queries), declarations_of(queries)
    declarations.refresh(queries)
    ticks = defaultdict[str, list[int]](list)
    written = defaultdict[str, SelectorIndex[Date]](SelectorIndex)
    for date in sorted(inputs, key=lambda date: date[1]):
        ticks[workflow_of(date[0])].append(date[1])
        for dataset, selector in users.written(date):
            written[dataset].add(selector, date)

    def is_needed(need: Need) -> bool:
        own = ticks[workflow_of(need.name)]
        return bisect_left(own, need.first) < bisect_right(own, need.last)

    def is_read(use: NamedUse) -> bool:
        if use.is_write or use.is_latest or use.is_vague:
            return False
        return any(any(written[use.dataset].overlapping(each)) for each in use.selectors)

    for date, each in due.items():
        declared = declarations.of(queries, date, each.run)
        if any(map(is_needed, declared.needs)) or any(map(is_read, declared.uses)):
            yield date


def users_of_range(queries: RunQueries, scope: Scope) -> set[Date]:
    """Returns all that has used the range, directly or not, such as later trailing windows."""
    db, users = queries.database, DateUsers(queries)
    sql = "SELECT tick FROM data WHERE name = ? AND tick BETWEEN ? AND ?"
    rows = db.query(sql, (workflow_of(scope.name), scope.first, scope.last))
    todo = [(scope.name, tick) for (tick,) in rows]
    found = set(todo)
    while todo:
        schedule, tick = date = todo.pop()
        names = names_of(db, workflow_of(schedule))
        waiting = [user for name in names for user in users.waiting_for(name).of(tick)]
        reading = users.of_parts(date, users.written(date))
        new = {each for _, each in (*waiting, *reading)} - found
        found |= new
        todo += new
    return found
