"""Plans how to mark outdated dates as current without running them."""

from __future__ import annotations

from collections import defaultdict
from functools import cache, partial
from typing import NamedTuple

from grampus.api.reruns.repair_plan import date_answer
from grampus.api.schemas.runs.backfills import DateAnswer
from grampus.domain.access.visible import Visible
from grampus.domain.schedules.outdated import (
    ANY_DATE,
    OVERRULED,
    PARTITIONS,
    Date,
    Link,
    Outdated,
    find_outdated,
    reach,
)
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.backfills.repair_commands import Scope
from grampus.ledger.date_states.causes import Causes
from grampus.ledger.date_states.states import read_states
from grampus.ledger.links.commands import AcceptDates
from grampus.ledger.links.queries import (
    dates_of_successes,
    read_downstream,
    read_outdated,
)
from grampus.ledger.repairs.scope import users_of_range
from grampus.ledger.runs.queries.queries import RunQueries


class Acceptance(NamedTuple):
    dates: list[DateAnswer]
    commands: list[AcceptDates]


def _users_by_date(outdated: Outdated) -> dict[Date, list[Date]]:
    owners, users = dates_of_successes(outdated), defaultdict[Date, list[Date]](list)
    for link, tick in outdated.passed_on:
        for owner in owners[link.used, tick]:
            users[owner].append((link.schedule, link.tick))
    return users


def _choose(queries: RunQueries, outdated: Outdated, wanted: Scope) -> set[Date]:
    """With `dependents`, a date downstream only counts if its cause is in this pipeline."""
    chosen = set(filter(wanted.covers, outdated.dates()))
    if not wanted.dependents:
        return chosen
    downstream = read_downstream(queries.database, workflow_of(wanted.name))
    beyond = cache(partial(users_of_range, queries, wanted))
    for link in outdated.stale:
        first, last = (link.tick, link.tick) if link.first == ANY_DATE else (link.first, link.last)
        cause = link.schedule if link.used.startswith(OVERRULED) else link.used
        if workflow_of(cause) not in downstream:
            continue
        if not link.used.startswith(PARTITIONS):
            is_chosen = first <= wanted.last and last >= wanted.first
        elif wanted.names(link.schedule):
            is_chosen = False  # Its own dates end at `last`, although each may read the one before.
        else:
            is_in_range = link.tick <= wanted.last and last >= wanted.first
            is_chosen = is_in_range or (link.schedule, link.tick) in beyond()
        if is_chosen:
            chosen.add((link.schedule, link.tick))
    return reach(chosen, _users_by_date(outdated))


def plan_acceptance(queries: RunQueries, wanted: Scope, visible: Visible, now: int) -> Acceptance:
    """Inputs in other workflows stay outdated, because nobody has accepted them."""
    db = queries.database
    with db.transaction():
        revision = db.value("SELECT value FROM meta WHERE key = 'revision'")
        outdated, causes = (
            read_outdated(queries),
            Causes(queries, read_states(queries, now), visible),
        )
        chosen = _choose(queries, outdated, wanted)
        dates = [date_answer(causes, date, causes.describe_change(date)) for date in sorted(chosen)]
    others = defaultdict[str, set[Link]](set)
    for link, _ in outdated.passed_on:
        if (link.schedule, link.tick) not in chosen:
            others[link.used].add(link)
    stale = [link for link in outdated.stale if (link.schedule, link.tick) not in chosen]
    left = find_outdated(stale, lambda name: others.get(name, ())).successes
    ticks, overruled = (
        defaultdict[str, list[int]](list),
        defaultdict[str, set[tuple[int, str]]](set),
    )
    for schedule, tick in sorted(chosen):
        ticks[schedule].append(tick)
    for link, tick in outdated.passed_on:
        if (link.schedule, link.tick) in chosen and (link.used, tick) in left:
            overruled[link.schedule].add((link.tick, link.used))
    commands = []
    for name, own in ticks.items():
        commands += _in_pieces(now, name, own, revision, sorted(overruled[name]))
    return Acceptance(dates, commands)


def _in_pieces(
    now: int, name: str, ticks: list[int], revision: int, overruled: list[tuple[int, str]]
) -> list[AcceptDates]:
    """Each piece fits into a command. Links are overruled once they are no longer stale."""
    size = 1_000
    cleared = [tuple(ticks[at : at + size]) for at in range(0, len(ticks), size)]
    blocked = [tuple(overruled[at : at + size]) for at in range(0, len(overruled), size)]
    return [
        *(AcceptDates(now, name, some, revision, ()) for some in cleared),
        *(AcceptDates(now, name, (), revision, some) for some in blocked),
    ]
