"""Checks whether the waits of tasks for other workflows are over: `wait: {after: load/orders}`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import cache, partial
from typing import Literal, NamedTuple

from grampus.domain.definition.polling import looking_limit
from grampus.domain.schedules.needs import Need
from grampus.domain.schedules.tick_names import describe_tick
from grampus.domain.schedules.window import tick_sources
from grampus.ledger.following.awaited import Awaited
from grampus.ledger.following.waits import look_at_wait
from grampus.ledger.links.commands import FoundLink, LinkWait
from grampus.ledger.links.queries import first_outdated, has_links, read_outdated
from grampus.ledger.runs.flow_commands import WaitDecision
from grampus.ledger.runs.queries.lending import find_borrower
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.queries.work.waits import OpenWait, read_waits
from grampus.scheduler.core.starts.awaited import WaitKey
from grampus.scheduler.starts.tick_calendar import has_time_zone

#: Reason of a wait that continues, because this machine cannot compute whether it is over.
UNKNOWN_TIME_ZONE = "for a leader that knows the time zone: update tzdata on the servers"
_FirstOutdated = Callable[[Need], int | None]


class Looked(NamedTuple):
    """Result of the check of one wait."""

    decision: WaitDecision
    #: False if the ledger has the same decision already.
    is_new: bool
    #: The workflow, and its tick's run or its caller, whose events can end the wait; "" for none.
    workflow: str
    run: str
    #: What it has used, or is waiting for. Propose it before the decision.
    link: LinkWait | None = None
    #: Further names for `AwaitedTicks.watch`.
    others: tuple[str, ...] = ()


def look_at_workflows(queries: RunQueries, keys: Sequence[WaitKey], now: int) -> list[Looked]:
    """Checks those of the waits that are still open. `now` is the wall time in ms."""
    with queries.database.transaction():
        search = cache(partial(read_outdated, queries))

        def outdated(need: Need) -> int | None:
            return first_outdated(search(), need) if has_links(queries.database, need) else None

        waits = read_waits(queries, keys)
        found = [_look(queries, x, now, outdated) for x in waits if not x.is_for_dates]
        if readers := [each for each in waits if each.is_for_dates]:
            found += _look_at_dates(queries, readers, now)
        return found


def _look_at_dates(queries: RunQueries, waits: Sequence[OpenWait], now: int) -> Iterator[Looked]:
    from grampus.scheduler.work.date_waits import DateWaits  # Only readers of partitions need it.

    dates = DateWaits(queries, now)
    for wait in waits:
        outcome, reason, due, watched = dates.look(wait)
        decision = WaitDecision(wait.run, wait.index, wait.opened, outcome, reason, due)
        is_new = outcome != "later" or (wait.due, wait.reason) != (due, reason)
        yield Looked(decision, is_new, "", "", others=watched)


def _look(queries: RunQueries, wait: OpenWait, now: int, outdated: _FirstOutdated) -> Looked:
    target = wait.wait.after
    assert target is not None
    key = (wait.run, wait.index, wait.opened)
    name = target.partition("/")[0]
    if _has_time_zones(queries, wait, name):
        found = look_at_wait(queries, wait)
    else:
        found = Awaited("later", UNKNOWN_TIME_ZONE)
    gives_up = wait.since + looking_limit(wait.task)
    if found.outcome == "done" and name == wait.workflow and now < gives_up:
        if borrower := find_borrower(queries.database, queries.graph, name, wait.run):
            text = f"for the end of run {borrower}, which has its place"
            found = Awaited("later", text, borrower)
    is_over = found.outcome != "later" or gives_up <= now
    link = _link(wait, found, now, outdated, is_over=is_over)
    if is_over:
        outcome: Literal["done", "fail", "expire"]
        outcome = "expire" if found.outcome == "later" else found.outcome
        return Looked(WaitDecision(*key, outcome, found.reason), True, "", "", link)
    decision = WaitDecision(*key, "later", found.reason, gives_up)
    is_new = (wait.due, wait.reason) != (gives_up, found.reason)
    return Looked(decision, is_new, name, found.run or found.caller, link)


def _link(
    wait: OpenWait, found: Awaited, now: int, outdated: _FirstOutdated, *, is_over: bool
) -> LinkWait | None:
    """A wait that has failed gets a link too, so that `--dependents` reruns it."""
    if (need := found.need) is None or wait.wait.order_only:
        return None
    warning = found.warning
    if found.outcome == "done" and (tick := outdated(need)) is not None:
        warning = (
            f"{describe_tick(need.name, tick, wait.tz)} is outdated, so this run is too. To bring"
            f" both up to date: grampus backfill start {wait.workflow} --only outdated"
        ) + (warning and f". Also, {warning}")
    return LinkWait(now, FoundLink(wait.run, wait.index, *need), wait.opened, warning, is_over)


def _has_time_zones(queries: RunQueries, wait: OpenWait, workflow: str) -> bool:
    """Returns True if this machine knows the time zones that determine the awaited tick."""
    target = newest_version(queries, workflow)
    sources = [] if target is None else tick_sources(target, "", partial(newest_version, queries))
    zones = (zone for each in sources for zone in (each.tz, each.ticks.tz))
    return all(map(has_time_zone, (wait.tz, *zones)))
