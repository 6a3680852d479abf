"""Rule 7 of data: a date has one state. Its newest run decides, and it is done only if all that it
has used is done.

This starts from the few dates that haven't succeeded or have a stale link, and follows their users.
So a healthy cluster answers with a few searches.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from typing import Literal, NamedTuple

from grampus.domain.datasets.date_names import NamedUse
from grampus.domain.datasets.selector_index import SelectorIndex
from grampus.domain.run import TaskState
from grampus.domain.schedules.outdated import Date, Link
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.date_states.declared import Declarations, Declared
from grampus.ledger.date_states.due import Due, DueDates
from grampus.ledger.date_states.users import DateUsers, User, named_parts
from grampus.ledger.links.queries import read_stale
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.waiting_runs import IS_WAITING
from grampus.ledger.succeeded_ticks.tick_links import names_of

State = Literal["running", "waiting", "failed", "missing", "outdated", "done"]

_NO_END = 2**62
_ON_ITS_WAY = ("active", "asked")
_LATER_SUCCESS = "SELECT 1 FROM data WHERE name = ? AND tick > ? LIMIT 1"
_IS_BUSY = f"""
SELECT 1 FROM run WHERE id = ? AND state != 'QUEUED' AND NOT {IS_WAITING} AND EXISTS (
    SELECT 1 FROM task_run t WHERE t.run = run.id AND t.state IN ('READY', 'RUNNING', 'RETRYING')
)
"""


class DateState(NamedTuple):
    """A date that isn't done."""

    state: State
    #: True if it stays unfinished until somebody runs it. Otherwise it is on its way, or only its
    #: inputs are unfinished.
    needs_run: bool
    #: The unfinished dates that it has used, or is going to use.
    waits_for: tuple[Date, ...] = ()
    #: None if its newest run has succeeded.
    due: Due | None = None
    #: What it has used and has changed since.
    stale: Sequence[Link] = ()

    @property
    def is_on_its_way(self) -> bool:
        """True if it has an active run, or is going to get one."""
        return self.due is not None and self.due.kind in _ON_ITS_WAY


class DateStates(NamedTuple):
    #: Only the dates that aren't done, by schedule and tick.
    dates: dict[Date, DateState]
    #: The dates whose success is outdated, by their workflow or awaited task.
    outdated: Mapping[str, set[Date]]

    def outdated_dates(self) -> set[Date]:
        """This includes those whose newest run hasn't succeeded."""
        return set[Date]().union(*self.outdated.values())

    def of(self, schedule: str, first: int = -_NO_END, last: int = _NO_END) -> dict[int, DateState]:
        """Returns those of one schedule. A run by hand counts for every schedule."""
        names = schedule, workflow_of(schedule)
        own = (date for date in self.dates if date[0] in names and first <= date[1] <= last)
        return {date[1]: self.dates[date] for date in sorted(own, key=_tick_of)}


def read_states(
    queries: RunQueries, now: int, declarations: Declarations | None = None
) -> DateStates:
    with queries.database.snapshot():
        return _Search(queries, now, declarations or Declarations()).states()


class _Search:
    def __init__(self, queries: RunQueries, now: int, declarations: Declarations) -> None:
        self._queries, self._db, self._declarations = queries, queries.database, declarations
        declarations.refresh(queries)
        self._due = DueDates(queries, now).of_all()
        self._users = DateUsers(queries)
        #: Each unfinished date, with the unfinished dates that it uses.
        self._inputs = defaultdict[Date, list[Date]](list)
        self._marked = set[Date]()
        #: The unfinished dates of each workflow or awaited task.
        self._unfinished = defaultdict[str, set[Date]](set)
        #: The unfinished dates that write each dataset, and those whose partitions nobody knows.
        self._writers = defaultdict[str, SelectorIndex[Date]](SelectorIndex)
        self._vague_writers = defaultdict[str, list[Date]](list)
        #: Those that replace a dataset without partitions, and that no later success has followed.
        self._replacing = defaultdict[str, list[Date]](list)

    def states(self) -> DateStates:
        stale = defaultdict[Date, list[Link]](list)
        for link in read_stale(self._db):
            stale[link.schedule, link.tick].append(link)
        # Whatever has waited for an outdated date is certain to run again. A reader isn't.
        new = self._follow_waits([(x.name, date) for date, links in stale.items() for x in links])
        outdated = {name: set(dates) for name, dates in self._unfinished.items()}
        is_outdated = set(new)
        new += self._follow_waits([(x, date) for date in self._due for x in self._in_doubt(date)])
        while new:
            new = self._follow_waits([user for date in new for user in self._follow_writes(date)])
        by_tick = cache(lambda name: sorted(self._unfinished[name], key=_tick_of))
        for date in self._due:
            self._inputs[date] += self._declared_inputs(date, by_tick)
        dates = {}
        for date, inputs in self._inputs.items():
            waits_for = tuple(
                sorted({*inputs} - {date}) if inputs[1:] or date in inputs else inputs
            )
            if (due := self._due.get(date)) is None:
                state: State = "outdated" if date in is_outdated else "waiting"
                needs_run = date in stale
            else:
                state, needs_run = self._state_of(due, waits_for), due.kind not in _ON_ITS_WAY
            dates[date] = DateState(state, needs_run, waits_for, due, stale.get(date, ()))
        return DateStates(dates, outdated)

    def _state_of(self, due: Due, inputs: Sequence[Date]) -> State:
        if due.kind == "active":
            return "running" if self._db.one(_IS_BUSY, (due.run,)) else "waiting"
        if due.kind == "asked" or (due.kind == "follows" and inputs):
            return "waiting"
        return "failed" if due.kind == "failed" else "missing"

    def _declared(self, date: Date) -> Declared:
        due = self._due.get(date)
        return self._declarations.of(self._queries, date, due.run if due else "")

    def _in_doubt(self, date: Date) -> Iterator[str]:
        """Yields a due date's workflow, and the awaited tasks that haven't succeeded in its run."""
        workflow, *tasks = names_of(self._db, workflow_of(date[0]))
        yield workflow
        run = self._due[date].run
        inputs = self._queries.run_inputs(run) if run and tasks else None
        graph = inputs and self._queries.graph(inputs[0], inputs[1])
        for name in tasks:
            index = graph.index.get(name.partition("/")[2]) if graph else None
            if index is None or self._queries.task_state(run, index) != TaskState.SUCCEEDED:
                yield name

    def _follow_waits(self, todo: list[User]) -> list[Date]:
        """Marks these as unfinished, and all that have waited for them. Returns the new dates."""
        inputs, new = self._inputs, []
        for name, date in todo:
            if date in (unfinished := self._unfinished[name]):
                continue
            unfinished.add(date)
            if date not in self._marked:
                self._marked.add(date)
                new.append(date)
                inputs.setdefault(date, [])
            for user in self._users.waiting_for(name).of(date[1]):
                inputs[user[1]].append(date)
                todo.append(user)
        return new

    def _follow_writes(self, date: Date) -> list[User]:
        """Returns those that have used the partitions of an unfinished date."""
        if date not in self._due and not self._users.datasets_of(date[0]):
            return []
        parts = self._users.written(date)
        if date in self._due or not parts:
            uses = self._declared(date).uses
            parts += named_parts(uses)
            for dataset in {use.dataset for use in uses if use.is_write and use.is_vague}:
                self._vague_writers[dataset].append(date)
            for dataset in {use.dataset for use in uses if use.replaces and not use.selectors}:
                if not self._db.one(_LATER_SUCCESS, (workflow_of(date[0]), date[1])):
                    self._replacing[dataset].append(date)
        decided = self._users.still_decided(date, parts)
        for dataset, selector in decided if self._due else ():  # Only due dates search there.
            self._writers[dataset].add(selector, date)
        users = [user for user in self._users.of_parts(date, decided) if user[1] != date]
        for _, user in users:
            if user not in self._due or user[0] != date[0]:  # Otherwise its definition decides.
                self._inputs[user].append(date)
        return users

    def _declared_inputs(self, date: Date, by_tick: Callable[[str], list[Date]]) -> Iterator[Date]:
        """Yields the unfinished dates that a new run of this one would use."""
        declared = self._declared(date)
        for name, first, last in declared.needs:
            dates = by_tick(name)
            begin = bisect_left(dates, first, key=_tick_of)
            yield from dates[begin : bisect_right(dates, last, key=_tick_of)]
        replaced = set(named_parts(use for use in declared.uses if use.replaces))
        for use in declared.uses:
            # What it replaces itself, it doesn't need from others.
            others = tuple(x for x in use.selectors if (use.dataset, x) not in replaced)
            if not (use.is_latest or use.replaces) and (others or not use.selectors):
                yield from self._writers_of(use._replace(selectors=others), date[1])

    def _writers_of(self, use: NamedUse, tick: int) -> Iterator[Date]:
        """A writer builds on earlier dates. So does a reader whose names aren't known."""
        named = (x for each in use.selectors for x in self._writers[use.dataset].overlapping(each))
        if use.is_write:
            yield from (date for date in named if date[1] < tick and not use.is_vague)
        elif not use.selectors:
            yield from (date for date in self._replacing[use.dataset] if date[1] <= tick)
        else:
            yield from (date for date in named if date[1] <= tick or not use.is_vague)
            yield from (date for date in self._vague_writers[use.dataset] if date[1] == tick)


def _tick_of(date: Date) -> int:
    return date[1]
