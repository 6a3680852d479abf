"""Follows data from date to date, through partitions and waits. It does no I/O.

A partition only outdates its readers once it has changed. But a date usually writes the same
partitions again, so a repair can expect those readers, and give each its turn after its inputs.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from grampus.domain.datasets.partition_names import is_pattern, matches, with_parents
from grampus.domain.schedules.outdated import ANY_DATE, PARTITIONS, Link, Success, Users

#: A reader waits for this many of the dates that write one of its selectors: the newest ones.
#: Older dates start earlier, and a reader of a whole table would otherwise list them all.
MAX_WRITERS = 10
_NO_LIMIT = 2**62


class Output(NamedTuple):
    """A success, or the state of a partition, that the run of a date has left."""

    tick: int
    workflow: str
    #: As in `Link.used`: `load/orders`, or `#sales/day=5`.
    name: str
    #: "" if it changed nothing.
    run: str

    @property
    def date(self) -> Success:
        return self.workflow, self.tick


def date_of(link: Link) -> Success:
    return link.name.partition("/")[0], link.tick


def _last_writer(link: Link) -> int:
    """Returns the newest tick whose writes concern a link to partitions."""
    return _NO_LIMIT if link.first == ANY_DATE else link.first


class DateFlow:
    """Here a date is a workflow and a tick, because writes don't record their schedule."""

    def __init__(self, links: Iterable[Link], outputs: Iterable[Output]) -> None:
        self._links_of = defaultdict[Success, list[Link]](list)
        self._readers = defaultdict[str, list[Link]](list)
        waits = defaultdict[str, list[Link]](list)
        for link in links:
            self._links_of[date_of(link)].append(link)
            if link.used.startswith(PARTITIONS):
                self._readers[link.used].append(link)
            else:
                waits[link.used.partition("/")[0]].append(link)
        self._waits = {workflow: Users(each) for workflow, each in waits.items()}
        #: What each `Link.used` names, the oldest tick first.
        self._outputs = _by_selector(outputs, filter(is_pattern, self._readers))
        self._written = defaultdict[Success, set[str]](set)
        for used in self._readers:
            for output in self._outputs.get(used, ()):
                self._written[output.date].add(used)

    def follow(self, starts: Iterable[Success]) -> tuple[set[Success], list[Link]]:
        """Returns `starts` with all dates that their reruns may outdate, directly or not. Also
        returns the links to partitions that may become stale on the way."""
        dates, links = set(starts), list[Link]()
        left = {used: sorted(each, key=_last_writer) for used, each in self._readers.items()}
        todo = list(dates)
        while todo:
            workflow, tick = date = todo.pop()
            readers = []
            for used in self._written.get(date, ()):
                at = bisect_left(left[used], tick, key=_last_writer)
                concerned = left[used][at:]
                readers += [link for link in concerned if date_of(link) != date]
                # A date's own writes don't outdate it, but those of another date still may.
                left[used][at:] = [link for link in concerned if date_of(link) == date]
            links += readers
            waiting = self._waits[workflow].of(tick) if workflow in self._waits else ()
            for user in map(date_of, (*readers, *waiting)):
                if user not in dates:
                    dates.add(user)
                    todo.append(user)
        return dates, links

    def writers_first(self, link: Link, among: Collection[Success]) -> set[Success]:
        """Returns the dates that should be repaired before the reader. A workflow takes its own
        dates from the oldest to the newest, so its later ones can't."""
        found, reader = set[Success](), date_of(link)
        for output in self._sources(link):
            if output.date in among and (output.workflow != reader[0] or output.tick < link.tick):
                found.add(output.date)
                if len(found) == MAX_WRITERS:
                    break
        return found

    def find_circle(
        self, stale: Iterable[Link], reruns: Sequence[tuple[str, Success]]
    ) -> list[Success]:
        """Returns a date whose own rerun has led to one of its `stale` links, and then the dates in
        between. `reruns` are the runs of the repair so far, in the order of their starts."""
        position = {run: at for at, (run, _) in enumerate(reruns)}
        positions = defaultdict[Success, list[int]](list)
        for at, (_, date) in enumerate(reruns):
            positions[date].append(at)

        def causes(date: Success, links: Iterable[Link], before: int) -> set[int]:
            """Returns the reruns that have changed a date's inputs since it last ran."""
            after = max((at for at in positions[date] if at < before), default=-1)
            runs = (output.run for link in links for output in self._sources(link))
            return {position[run] for run in runs if after < position.get(run, -1) < before}

        for link in sorted(stale):
            if not (own := positions[start := date_of(link)]):
                continue
            paths = {at: [reruns[at][1]] for at in causes(start, [link], len(reruns))}
            todo = deque(sorted(paths))
            while todo:
                path = paths[at := todo.popleft()]
                if path[0] == start:
                    return path
                for earlier in sorted(causes(path[0], self._links_of[path[0]], at)):
                    if earlier >= own[0] and earlier not in paths:
                        paths[earlier] = [reruns[earlier][1], *path]
                        todo.append(earlier)
        return []

    def _sources(self, link: Link) -> Iterator[Output]:
        """Yields the outputs that concern a link, the newest tick first."""
        first, last = link.first, link.last
        if link.used.startswith(PARTITIONS):
            first, last = -_NO_LIMIT, _last_writer(link)
        outputs = self._outputs.get(link.used, [])
        begin = bisect_left(outputs, first, key=lambda each: each.tick)
        end = bisect_right(outputs, last, key=lambda each: each.tick)
        return (outputs[at] for at in reversed(range(begin, end)))


def _by_selector(outputs: Iterable[Output], patterns: Iterable[str]) -> dict[str, list[Output]]:
    """Lists each output under its name, the folders above it, and the patterns that match it."""
    found = defaultdict[str, list[Output]](list)
    by_name = sorted(outputs, key=lambda each: each.name)
    for output in by_name:
        is_partition = output.name.startswith(PARTITIONS)
        for name in with_parents(output.name)[1:] if is_partition else [output.name]:
            found[name].append(output)
    for pattern in patterns:
        prefix = pattern.partition("*")[0]
        for at in range(bisect_left(by_name, prefix, key=lambda each: each.name), len(by_name)):
            if not by_name[at].name.startswith(prefix):
                break
            if matches(pattern, by_name[at].name):
                found[pattern].append(by_name[at])
    return {name: sorted(each) for name, each in found.items()}
