"""Decides what a partition contains when several dates write it. It does no I/O.

Each task of a date leaves a *layer*, which is all that the partition contained after it. The layers
form a *stack* in the order of their dates, and the highest one is the table. A layer without
`replace` was built on the one below it. A *floor* belongs to no date: it is a put, or all that was
written before the dates were recorded.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Sequence
from typing import NamedTuple

from grampus.domain.datasets.partition_states import ABSENT, EXPIRED, PartitionState

#: The date of a floor that no date has written before.
NO_DATE = -(2**62)
#: A date lies in the future if it is further away than this, in ms. The servers' clocks differ.
FUTURE_MS = 60_000
#: How many layers a stack keeps, and how many of them if all have replaced the partition.
MAX_LAYERS, KEPT_REPLACEMENTS = 1_000, 3


class Layer(NamedTuple):
    #: For a floor, the latest date below it.
    date: int
    #: "" for a floor.
    workflow: str = ""
    #: The full name of the date's schedule. A run by hand has that of the workflow.
    schedule: str = ""
    #: The path of the task, or "" if that isn't known.
    via: str = ""
    #: A floor has False if it includes dates that have no layers below it.
    replaces: bool = True
    #: A hash of the run's params, and that run.
    params: str = ""
    top: str = ""
    #: The ID of its files, ABSENT or EXPIRED.
    content: int = ABSENT
    #: The versions in which the task first and last wrote it. They are 0 until it is in the table.
    since: int = 0
    version: int = 0
    #: How much later the last tick is that its run has waited for, as in a summary of a period.
    lag: int = 0
    #: That of `content`. It isn't stored with the layer.
    fingerprint: str = ""

    @property
    def is_floor(self) -> bool:
        return not self.workflow

    @property
    def moment(self) -> int:
        """It decides the order."""
        return self.date + self.lag

    def has_date_of(self, other: Layer) -> bool:
        """A run without a named schedule counts for all of them."""
        if (self.workflow, self.date) != (other.workflow, other.date):
            return False
        return self.schedule == other.schedule or self.workflow in (self.schedule, other.schedule)

    def has_task_of(self, other: Layer) -> bool:
        return self.has_date_of(other) and self.via == other.via


Stack = Sequence[Layer]
#: Says whether a layer of the writer's own date is the work of its present run.
IsCurrent = Callable[[Layer], bool]


class Place(NamedTuple):
    """Where a writer's layer goes. Both lists lack what its date has written in earlier runs."""

    below: list[Layer]
    above: list[Layer]
    #: Its earlier rows are part of a floor, so it can neither leave them out nor add them again.
    is_buried: bool

    @property
    def base(self) -> Layer:
        return self.below[-1] if self.below else Layer(NO_DATE)


def find_place(
    stack: Stack, writer: Layer, is_current: IsCurrent, deleted: Container[str] = ()
) -> Place:
    """`writer` is the layer that a task is going to leave. The dates of `deleted` workflows can't
    run again, so they don't hide a new layer."""
    own = [at for at, each in enumerate(stack) if each.has_date_of(writer)]
    gone = {at for at in own if stack[at].via == writer.via or not is_current(stack[at])}
    floor = max((at for at, each in enumerate(stack) if each.is_floor), default=-1)
    if writer.replaces:
        is_under = floor >= 0 and writer.moment < stack[floor].date
    else:
        is_under = any(at < floor for at in own)
    span = range(floor) if is_under else range(floor + 1, len(stack))
    position = _find_position(stack, writer, span, deleted)
    below = [each for at, each in enumerate(stack[:position]) if at not in gone]
    above = [each for at, each in enumerate(stack) if at >= position and at not in gone]

    has_own_start = any(each.replaces and each.has_date_of(writer) for each in below)
    is_floor_replaced = any(each.replaces for each in stack[floor + 1 :])
    is_forgotten = any(x.is_floor and not x.replaces and x.date >= writer.date for x in stack)
    is_buried = (is_under or is_forgotten) and not (has_own_start or is_floor_replaced)
    lacks_base = bool(below) and below[-1].content == EXPIRED
    return Place(below, above, not writer.replaces and (is_buried or lacks_base))


def _find_position(stack: Stack, writer: Layer, span: range, deleted: Container[str]) -> int:
    """Within one tick, workflows and tasks keep the order in which they first came."""
    same_task = [at for at in span if stack[at].has_task_of(writer)]
    same_date = [at + 1 for at in span if stack[at].has_date_of(writer)]
    earlier = [
        at + 1 for at in span if stack[at].moment <= writer.moment or stack[at].workflow in deleted
    ]
    return (same_task or same_date or earlier or [span.start])[-1]


def with_layer(stack: Stack, new: Layer, place: Place) -> list[Layer]:
    since = next((each.since for each in stack if each.has_date_of(new)), 0)
    return [*place.below, new._replace(since=since), *place.above]


def with_floor(stack: Stack, floor: Layer, now: int) -> list[Layer]:
    """Puts a write without a date on top. It includes the earlier ones."""
    date = max((each.moment for each in stack if not is_future(each.date, now)), default=NO_DATE)
    kept = [each for each in stack if not (each.is_floor and each.replaces)]
    return [*kept, floor._replace(date=date)]


def gone_back(stack: Stack, to: Layer, now: int) -> list[Layer]:
    """Returns the stack of a partition that gets back what it had in the version `to.version`."""
    kept = [each for each in stack if each.since <= to.version]
    top = find_top(kept, now)
    if top.fingerprint == to.fingerprint:
        return kept
    if top.is_floor or top.version <= to.version:
        return with_floor(stack, to._replace(version=0), now)
    again = top._replace(content=to.content, fingerprint=to.fingerprint, version=to.version)
    return [again if each is top else each for each in kept]


def is_future(date: int, now: int) -> bool:
    return date > now + FUTURE_MS


def find_top(stack: Stack, now: int) -> Layer:
    """Returns the layer that is the table. A future date never hides one that is due."""
    due = [each for each in stack if not is_future(each.date, now)]
    if any(each.date != NO_DATE for each in due):
        return due[-1]
    return stack[-1] if stack else Layer(NO_DATE)


def find_rebased(old: Stack, new: Stack) -> Iterator[Layer]:
    """Yields the layers that were built on other data than they have below them now."""
    bases = dict(zip(old, ["", *(each.fingerprint for each in old)], strict=False))
    for each, base in zip(new, ["", *(each.fingerprint for each in new)], strict=False):
        if not (each.replaces or each.is_floor) and bases.get(each, base) != base:
            yield each


def find_overruling(old: Stack, new: Stack, writer: Layer, now: int) -> Layer | None:
    """Returns the later layer that hides what a date has just replaced, if its data differs. The
    latest date comes before a floor above it, because only a date can fetch a correction."""
    before, after = (
        [each for each in stack if each.replaces and each.has_date_of(writer)]
        for stack in (old, new)
    )
    if before == after:
        return None
    later = [
        each
        for each in reversed(new)
        if each.moment > writer.moment and not is_future(each.date, now)
    ]
    dated = [x for x in later if x.replaces and not (x.is_floor or x.has_date_of(writer))]
    floors = [each for each in later[:1] if each.is_floor]
    fingerprint = after[-1].fingerprint if after else ""
    return next((each for each in (*dated[:1], *floors) if each.fingerprint != fingerprint), None)


def shorten(stack: Stack) -> list[Layer]:
    """Replaced layers only matter if those above them go, or if a date builds on them. A date
    that deletes what others have written frees all of it, as a job that drops old days has to."""
    if all(each.content == ABSENT for each in stack):
        return []
    top = stack[-1]
    if top.content == ABSENT and not (top.replaces or stack[-2].has_date_of(top)):
        return []
    if all(each.replaces or each.is_floor for each in stack):
        return list(stack[-KEPT_REPLACEMENTS:])
    if len(stack) <= MAX_LAYERS:
        return list(stack)
    lowest, *kept = stack[-MAX_LAYERS:]
    date = max(each.moment for each in stack[: -MAX_LAYERS + 1])
    return [Layer(date, replaces=False, content=lowest.content, since=lowest.since), *kept]


def stack_from_history(states: Sequence[PartitionState]) -> list[Layer]:
    """Returns what can be told about a partition that has no layers yet, from its states."""
    dropped = [at + 1 for at, state in enumerate(states) if state.content == ABSENT]
    earlier = list(states[max(dropped, default=0) :])
    stack: list[Layer] = []
    if earlier and (last := earlier[-1]).is_dated and last.date is not None:
        while earlier and (earlier[-1].workflow, earlier[-1].date) == (last.workflow, last.date):
            since = earlier.pop().first
        own = Layer(last.date, last.workflow, last.workflow, replaces=False, top=last.top)
        stack.append(own._replace(content=last.content, since=since, version=last.first))
    if earlier:
        dates = [x.date for x in earlier if x.is_dated and x.date is not None]
        floor, state = Layer(max(dates, default=NO_DATE), replaces=False), earlier[-1]
        stack.insert(
            0, floor._replace(content=state.content, since=state.first, version=state.first)
        )
    return stack
