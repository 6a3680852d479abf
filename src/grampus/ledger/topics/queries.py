"""Queries about webhooks and events, for `RunReaders.query`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from msgspec import Struct

from grampus.domain.schedules.event_schedule import HOOK_TOPICS
from grampus.domain.workflow import Param, Schedule
from grampus.errors import Compacted
from grampus.ledger.runs.apply.workflows.kept_ticks import find_event
from grampus.ledger.runs.queries.queries import RunQueries


class HookView(Struct, frozen=True):
    """A webhook; see the table `hook`."""

    name: str
    scheme: str
    token: bytes
    secret: str
    created: int
    author: str
    received: int | None
    events: int
    refused: int = 0
    refused_at: int | None = None
    refusal: str = ""
    #: 1 while it waits for an admin's release after a restore.
    held: int = 0


class WaitingEvent(Struct, frozen=True):
    """An event that a schedule has to process, with the values that determine its run."""

    name: str
    version: int
    schedule: Schedule
    params: tuple[Param, ...]
    event: int
    received: int
    #: See `packing.unpack_event`.
    data: bytes
    #: An `EventRequest` as JSON, or empty.
    request: bytes = b""


def _select_hooks(queries: RunQueries) -> str:
    columns = "name, scheme, token, secret, created, author, received, events"
    columns += ", refused, refused_at, refusal"
    columns += f", '{HOOK_TOPICS}' || name IN (SELECT name FROM held_user)"
    return f"SELECT {columns} FROM hook"


def list_hooks(queries: RunQueries) -> list[HookView]:
    rows = queries.database.query(f"{_select_hooks(queries)} ORDER BY name")
    return [HookView(*row) for row in rows]


def read_hook(queries: RunQueries, name: str) -> HookView | None:
    row: Any = queries.database.one(f"{_select_hooks(queries)} WHERE name = ?", (name,))
    return None if row is None else HookView(*row)


def schedules_of_topic(queries: RunQueries, topic: str) -> list[str]:
    """Returns the names of the workflows that an event of the topic starts."""
    found = queries.database.query(
        "SELECT schedule FROM topic_schedule WHERE topic = ? ORDER BY schedule", (topic,)
    )
    return [schedule for (schedule,) in found]


#: A subquery for the events that wait for the leader.
_READY = (
    "(SELECT * FROM event_start INDEXED BY event_start_ready"
    " WHERE outcome = 'waiting' AND stage != 'held')"
)


def waiting_schedules(queries: RunQueries) -> list[str]:
    """Returns the names of the workflows whose schedules have unprocessed events."""
    found = queries.database.query(
        f"SELECT schedule FROM topic_schedule t WHERE EXISTS (SELECT 1 FROM {_READY} e"
        " WHERE e.schedule = t.schedule) ORDER BY schedule"
    )
    return [schedule for (schedule,) in found]


def next_events(queries: RunQueries, schedule: str, limit: int) -> list[WaitingEvent]:
    """Returns the oldest events that wait for a schedule, at most `limit`."""
    db = queries.database
    with db.transaction():
        view = queries.schedule(schedule)
        if view is None:
            return []
        rows = db.query(
            f"SELECT e.event, e.received, t.data, t.request FROM {_READY} e CROSS JOIN"
            " topic_event t ON t.revision = e.event WHERE e.schedule = ? ORDER BY e.event LIMIT ?",
            (schedule, limit),
        )
        known = schedule, view.version, view.schedule, view.params
        return [WaitingEvent(*known, event, at, data, request) for event, at, data, request in rows]


class KeptRange(Struct, frozen=True):
    """The numbers of the events that a replay covers."""

    first: int
    last: int
    #: The first few events after `first` that have a run, with that run, and how many there are.
    newer: list[tuple[int, str]]
    newer_count: int


def read_kept_range(queries: RunQueries, schedule: str, event: int | None) -> KeptRange | None:
    """Returns None if the schedule has kept no event, or not this one."""
    db = queries.database
    first, last = db.one(
        "SELECT min(event), max(event) FROM event_start INDEXED BY event_start_kept"
        " WHERE schedule = ? AND stage = 'kept' AND event = coalesce(?, event)",
        (schedule, event),
    )
    if first is None:
        return _read_range_of_follower(queries, schedule, event)
    later, key = (
        "FROM event_start WHERE schedule = ? AND event > ? AND run != ''",
        (schedule, first),
    )
    newer = db.query(f"SELECT event, run {later} ORDER BY event LIMIT 10", key)
    return KeptRange(first, last, list(newer), db.value(f"SELECT count(*) {later}", key))


def _read_range_of_follower(
    queries: RunQueries, schedule: str, event: int | None
) -> KeptRange | None:
    db = queries.database
    first, last, oldest = db.one(
        "SELECT min(event), max(event), min(tick) FROM kept_tick"
        " WHERE schedule = ? AND is_due = 0 AND event = coalesce(?, event)",
        (schedule, event),
    )
    if first is None:
        return None
    later, key = "FROM tick WHERE workflow = ? AND tick > ? AND run != ''", (schedule, oldest)
    rows = db.query(f"SELECT tick, run {later} ORDER BY tick LIMIT 10", key)
    newer = [(number, run) for tick, run in rows if (number := find_event(db, schedule, tick))]
    return KeptRange(first, last, newer, db.value(f"SELECT count(*) {later}", key))


class KeptEvent(Struct, frozen=True):
    revision: int
    topic: str
    at: int
    #: See `packing.unpack_event`.
    data: bytes


class KeptEvents(Struct, frozen=True):
    events: tuple[KeptEvent, ...]
    #: All events up to this revision are taken into account.
    until: int


def read_kept_events(
    queries: RunQueries, topics: Sequence[str], after: int | None, limit: int
) -> KeptEvents:
    """Returns events of these topics after the revision `after`, the oldest first. If `after` is
    None, there are no events in the result, and `until` is the newest revision.

    Raises Compacted when events after that revision have been deleted."""
    db = queries.database
    with db.transaction():
        newest: int = db.value("SELECT value FROM meta WHERE key = 'revision'")
        if after is None:
            return KeptEvents((), newest)
        gone: int = db.value("SELECT value FROM meta WHERE key = 'topic_log_gone'")
        if after < gone:
            text = f"some events after number {after} are no longer stored: begin after {gone}"
            raise Compacted(text, gone + 1)
        if after > newest:
            # The ledger was restored from a snapshot, or the number is wrong.
            text = f"there is no event {after} yet: the newest number is {newest}"
            raise Compacted(text, newest + 1)
        marks = ", ".join("?" * len(topics))
        rows = db.query(
            f"SELECT revision, topic, at, data FROM topic_log WHERE topic IN ({marks})"
            " AND revision > ? ORDER BY revision LIMIT ?",
            (*topics, after, limit),
        )
        events = tuple(KeptEvent(*row) for row in rows)
    return KeptEvents(events, events[-1].revision if len(events) == limit else newest)
