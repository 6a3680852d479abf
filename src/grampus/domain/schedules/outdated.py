"""Finds the ticks that are outdated, and orders their repair. It does no I/O.

A link is *stale* if what it used has succeeded again since. A tick is outdated if one of its links
is stale, or leads to an outdated tick.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple, TypeVar

#: A workflow or task, such as `load/orders`, and one of its ticks.
Success = tuple[str, int]
#: The full name of a schedule, and one of its ticks.
Date = tuple[str, int]
T = TypeVar("T")
#: In `Link.used`, before a dataset's name: what the task `via` wrote to it has been undone.
UNDONE = "@"
#: Likewise before a dataset's name and a selector: the task `via` has read those partitions.
PARTITIONS = "#"
#: Likewise before a dataset or a partition: the date `first` has changed what the task `via` has
#: built on there, or has written something that this task's version hides.
OVERRULED = "^"
#: In `Link.first` and `Link.last` of a link to partitions: a change by any date makes it stale.
ANY_DATE = -(2**62)


class Link(NamedTuple):
    """The success of `name` for `tick` has used the ticks of `used` from `first` to `last`."""

    name: str
    tick: int
    #: The full name of the schedule whose run it was.
    schedule: str
    #: The task that waited, such as `ready` or `etl/ready`; "" if the run followed `used`.
    via: str
    used: str
    first: int
    last: int


class Users:
    """Finds the links that have used a tick, among all links to one name."""

    def __init__(self, links: Iterable[Link]) -> None:
        self._of_tick = defaultdict[int, list[Link]](list)
        self._ranges: list[Link] = []
        for link in links:
            if link.first == link.last:
                self._of_tick[link.first].append(link)
            else:
                self._ranges.append(link)
        self._ranges.sort(key=lambda link: link.first)
        self._firsts = [link.first for link in self._ranges]
        self._longest = max((link.last - link.first for link in self._ranges), default=0)

    def of(self, tick: int) -> Sequence[Link]:
        exact = self._of_tick.get(tick, ())
        if not self._ranges:
            return exact
        near = self._ranges[
            bisect_left(self._firsts, tick - self._longest) : bisect_right(self._firsts, tick)
        ]
        return [*exact, *(link for link in near if tick <= link.last)]


class Outdated(NamedTuple):
    stale: Sequence[Link]
    #: The links that lead to an outdated tick of `used`, each with that tick.
    passed_on: Sequence[tuple[Link, int]]
    successes: set[Success]

    def dates(self) -> set[Date]:
        direct = {(link.schedule, link.tick) for link in self.stale}
        return direct.union((link.schedule, link.tick) for link, _ in self.passed_on)


def find_outdated(stale: Sequence[Link], links_to: Callable[[str], Iterable[Link]]) -> Outdated:
    """`links_to` returns the links that use a name. It is asked once for each outdated name."""
    found = {(link.name, link.tick) for link in stale}
    todo, users, passed_on = list(found), dict[str, Users](), list[tuple[Link, int]]()
    while todo:
        name, tick = todo.pop()
        if name not in users:
            users[name] = Users(links_to(name))
        for link in users[name].of(tick):
            passed_on.append((link, tick))
            if (user := link[:2]) not in found:
                found.add(user)
                todo.append(user)
    return Outdated(stale, passed_on, found)


def reach(starts: Iterable[T], edges: Mapping[T, Iterable[T]]) -> set[T]:
    """Returns `starts` and everything that `edges` lead to from there."""
    found = set(starts)
    todo = list(found)
    while todo:
        for other in edges.get(todo.pop(), ()):
            if other not in found:
                found.add(other)
                todo.append(other)
    return found


def without_deadlocks(needs: Mapping[Date, set[Date]]) -> dict[Date, set[Date]]:
    """Returns the needs that a repair can wait for. Each schedule takes its dates from the oldest
    to the newest, so none can wait for a later date of its own, and two can't wait for each other.
    A date that loses a need is still outdated afterward."""
    kept = {date: wanted & needs.keys() for date, wanted in needs.items()}
    queues = defaultdict[str, list[Date]](list)
    for date in sorted(needs, reverse=True):
        queues[date[0]].append(date)
    done = set[Date]()
    blocked = defaultdict[Date, list[str]](list)
    ready = list(queues)
    while queues:
        if not ready:
            ready = [_give_way(queues, kept, done)]
        schedule = ready.pop()
        queue = queues.get(schedule, [])
        while queue and not (missing := kept[queue[-1]] - done):
            done.add(queue[-1])
            ready += blocked.pop(queue.pop(), ())
        if queue:
            blocked[max(missing)].append(schedule)
        else:
            queues.pop(schedule, None)
    return kept


def _give_way(
    queues: Mapping[str, list[Date]], kept: dict[Date, set[Date]], done: set[Date]
) -> str:
    """Follows what the schedules wait for until it closes a circle, and drops the need that closes
    it. Returns the schedule that has lost it."""
    schedule, seen = min(queues), set[str]()
    while True:
        seen.add(schedule)
        wanted = kept[queues[schedule][-1]]
        need = max(wanted - done)
        if need[0] in seen:
            wanted.remove(need)
            return schedule
        schedule = need[0]
