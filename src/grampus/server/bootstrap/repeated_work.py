"""Finds and marks what may run twice in a ledger that is being restored, and who gets back in."""

from __future__ import annotations

from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

from msgspec import Struct

from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.schedules.defaults import missed_of
from grampus.domain.schedules.schedule import is_planned, next_tick, ticks_between
from grampus.ledger.access.queries import read_table
from grampus.ledger.commands import encode_command
from grampus.ledger.datasets.queries import list_datasets
from grampus.ledger.ledger import Ledger
from grampus.ledger.restores.commands import MarkRestored
from grampus.ledger.restores.queries import UnfinishedRun, describe_users, unfinished_runs
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.schedules import read_schedules
from grampus.ledger.runs.views import ScheduleView
from grampus.ledger.topics.queries import list_hooks, waiting_schedules
from grampus.scheduler.starts.tick_calendar import has_time_zone

_ALL = 2**31


class DueTicks(Struct, frozen=True):
    """The ticks of one schedule between the snapshot and the restore."""

    schedule: str
    count: int
    first: datetime
    last: datetime
    #: The schedule's option, which decides how many of them get a run.
    missed: str


class UnfinishedBackfill(Struct, frozen=True):
    id: str
    workflow: str
    state: str


class RestoredDataset(Struct, frozen=True):
    """The latest version of a dataset in the snapshot."""

    name: str
    version: int
    written: datetime


class RestoredUser(Struct, frozen=True):
    #: A user, `group:NAME` or `hook/NAME`.
    name: str
    #: Their roles, tokens and logins.
    access: str


class RepeatedWork(Struct, frozen=True):
    """What the original cluster may have run after the snapshot. States are the snapshot's."""

    runs: list[UnfinishedRun]
    ticks: list[DueTicks]
    backfills: list[UnfinishedBackfill]
    #: The schedules with events that haven't started their runs yet.
    events: list[str]
    #: They go back to the snapshot, unlike the other systems that their writers have loaded.
    datasets: list[RestoredDataset] = []
    #: Those who had access then, and may have lost it since.
    users: list[RestoredUser] = []


def mark_repeated_work(path: Path, now: int, *, hold: bool) -> RepeatedWork:
    with closing(Ledger(path)) as ledger:
        return mark_ledger(ledger, now, hold=hold)


def mark_ledger(ledger: Ledger, now: int, *, hold: bool) -> RepeatedWork:
    db, graphs = ledger.database, GraphCache()
    queries, schedules = RunQueries(db, graphs), read_schedules(db, graphs, _ALL, "", ALL_NAMES)
    sql = "SELECT id, workflow, state FROM backfill WHERE ended IS NULL ORDER BY seq"
    users = describe_users(read_table(queries), list_hooks(queries), now)
    found = RepeatedWork(
        runs=unfinished_runs(db),
        ticks=[due for view in schedules if (due := _due_ticks(view, now))],
        backfills=[UnfinishedBackfill(*row) for row in db.query(sql)],
        events=list(waiting_schedules(queries)),
        datasets=[
            RestoredDataset(each.name, each.latest.version, _time(each.latest.at))
            for each in list_datasets(queries)
        ],
        users=[RestoredUser(each.id, each.access) for each in users],
    )
    _apply(ledger, MarkRestored(now, hold))
    return found


def _due_ticks(view: ScheduleView, now: int) -> DueTicks | None:
    schedule = view.schedule
    if view.paused or view.workflow_paused:
        return None
    if not (is_planned(schedule) and has_time_zone(schedule.tz)):
        return None
    first = view.next_tick if view.since is None else next_tick(schedule, view.since)
    if first is None or first > now:
        return None
    later, newest = ticks_between(schedule, first + 1, now, 1)
    last = newest[0] if newest else first
    missed = missed_of(schedule, is_date=view.dates is not None)
    return DueTicks(view.workflow, 1 + later, _time(first), _time(last), missed)


def _time(ms: int) -> datetime:
    return datetime.fromtimestamp(ms / 1000, UTC)


def _apply(ledger: Ledger, command: MarkRestored) -> None:
    ledger.apply(ledger.applied_index + 1, ledger.applied_term, [encode_command(command)])
