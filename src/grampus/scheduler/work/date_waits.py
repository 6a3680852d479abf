"""Checks whether a reader of partitions still has to wait for the dates that write them."""

from __future__ import annotations

from functools import cached_property, partial
from typing import Literal, NamedTuple

from grampus.domain.datasets.options import dataset_in
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.scalars.duration import UNITS, format_duration
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.schedules.tick_names import describe_tick, tick_argument
from grampus.domain.schedules.window import common_zone, tick_sources
from grampus.ledger.date_states.awaited_dates import AwaitedDate, DateSearch
from grampus.ledger.runs.dataset_flow.drafts import find_atomic
from grampus.ledger.runs.dataset_flow.inputs import read_levels
from grampus.ledger.runs.dataset_flow.turns import held_by
from grampus.ledger.runs.queries.places import Places
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.waiting_runs import find_waiting, find_waiting_readers
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.queries.work.waits import OpenWait
from grampus.scheduler.core.starts.awaited import NOW_AND_THEN, tasks_of

#: How long a reader waits for a date that needs somebody's help, and for one that is under way.
STUCK_LIMIT_MS, LIMIT_MS = UNITS["d"], 7 * UNITS["d"]
#: How many waiting tasks the search for a circle looks at.
_MAX_STEPS = 50
#: What is said of a date that is under way, and of one that isn't, by `Due.kind`.
_UNDER_WAY = {"active": "is in run {run}", "asked": "is about to start"}
_STUCK = {"failed": "has failed in run {run}", "cancelled": "was cancelled"}
_FOR_PLACE = ReasonCode.AWAITS_DATES.text(
    "its partitions as soon as other runs of its workflow leave room"
)


class DateWait(NamedTuple):
    outcome: Literal["done", "fail", "expire", "later"]
    reason: str = ""
    #: When it gives up, in wall ms.
    due: int | None = None
    #: The names in `AwaitedTicks` whose events can change this.
    watched: tuple[str, ...] = ()


class DateWaits:
    """Looks at any number of waits within one transaction."""

    def __init__(self, queries: RunQueries, now: int) -> None:
        self._queries, self._now = queries, now

    @cached_property
    def _search(self) -> DateSearch:
        return DateSearch(self._queries, self._now)

    @cached_property
    def _places(self) -> Places:
        return Places(self._queries.database, self._queries.graph)

    def look(self, wait: OpenWait) -> DateWait:
        # Once its data is there, the decision that follows the wait checks that again.
        is_ready = wait.reason == _FOR_PLACE
        dates = [] if is_ready else self._search.of_waiting(wait.run, wait.index)
        if circle := _find_circle(self._queries, self._search, wait, dates):
            return DateWait("fail", storable_reason(_describe_circle(self._queries, circle)))
        if why := _describe_held_dataset(self._queries, wait, dates):
            return DateWait("fail", storable_reason(why))
        limit, watched = LIMIT_MS, [NOW_AND_THEN]
        if dates:
            text, first = describe_dates(self._queries, dates), _most_urgent(dates)
            if first.due.kind == "active":
                watched = [first.due.run, tasks_of(first.due.run)]
            else:
                watched.append(workflow_of(first.schedule))
            if first.due.kind not in _UNDER_WAY:
                limit = STUCK_LIMIT_MS
        elif holder := self._places.take(wait.run):
            text, watched = _FOR_PLACE, [*watched, tasks_of(holder)]
        else:
            return DateWait("done")
        if self._now < wait.since + limit:
            return DateWait("later", text, wait.since + limit, tuple(watched))
        return DateWait("expire", storable_reason(f"it has waited {format_duration(limit)} {text}"))


def _most_urgent(dates: list[AwaitedDate]) -> AwaitedDate:
    return next((each for each in dates if each.due.kind not in _UNDER_WAY), dates[0])


def describe_dates(queries: RunQueries, dates: list[AwaitedDate]) -> str:
    """Returns the end of a sentence such as "report waits ..."."""
    date, more = _most_urgent(dates), len(dates) - 1
    name, day = _name(queries, date)
    state = (_UNDER_WAY | _STUCK).get(date.due.kind, "has no run").format(run=date.due.run)
    others = f" (and for {more:,} more {'date' if more == 1 else 'dates'})" if more else ""
    text = ReasonCode.AWAITS_DATES.text(f"{date.partition} from {name}, which {state}{others}")
    if date.due.kind not in _UNDER_WAY:
        text += (
            f". To make up for it, run `grampus backfill start {date.schedule} --from {day} --to"
            f" {day}`, or add `--accept` to do without it"
        )
    return storable_reason(text)


def _name(queries: RunQueries, date: AwaitedDate) -> tuple[str, str]:
    """Returns a date as a text has it, and as a command takes it."""
    find = partial(newest_version, queries)
    workflow = find(workflow_of(date.schedule))
    sources = tick_sources(workflow, date.schedule, find) if workflow else []
    tz, schedules = common_zone(sources), [each.ticks for each in sources]
    return describe_tick(date.schedule, date.tick, tz), tick_argument(schedules, date.tick, tz)


def _find_circle(
    queries: RunQueries, search: DateSearch, wait: OpenWait, dates: list[AwaitedDate]
) -> list[AwaitedDate]:
    """Returns dates that only wait for each other, with the reader's own at the end.

    A circle's earliest date finds it. So a chain of totals, each of which waits for the one before,
    costs no search."""
    if not dates:
        return []
    db = queries.database
    top = read_levels(db, queries.graph, wait.run, wait.index)[-1]
    paths, seen = [[each] for each in dates if each.tick >= top.tick], set[str]()
    for path in paths:
        run = path[-1].due.run
        if path[-1].due.kind != "active" or run in seen or not find_waiting(db, run):
            continue
        if run == top.run:
            return path
        seen.add(run)
        if len(seen) > _MAX_STEPS:
            break
        for reader in find_waiting_readers(db, run, _MAX_STEPS):
            paths += ([*path, x] for x in search.of_waiting(*reader) if x.tick >= top.tick)
    return []


def _describe_held_dataset(queries: RunQueries, wait: OpenWait, dates: list[AwaitedDate]) -> str:
    """Returns "" unless an atomic run keeps a dataset from a date that it waits for."""
    atomic = find_atomic(queries.database, wait.run) if dates else None
    held = held_by(queries.database, atomic.run) if atomic else ()
    for date in (each for each in dates if dataset_in(each.partition) in held):
        return (
            f"it reads {date.partition} from {_name(queries, date)[0]}, which can't write it until"
            " this atomic run has ended. Run that date first. To keep dates in order, let the"
            f" workflow begin with `wait: {{after: {workflow_of(date.schedule)}, tick: previous}}`"
        )
    return ""


def _describe_circle(queries: RunQueries, circle: list[AwaitedDate]) -> str:
    steps = (f"reads {each.partition} from {_name(queries, each)[0]}" for each in circle)
    return (
        f"these dates would wait for each other forever: it {', which '.join(steps)}. Let one of"
        " them read an earlier date's partition, or add @latest to its dataset's name in `reads`"
    )
