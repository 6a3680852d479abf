"""Tracks which runs exist because of alerts. `loops` uses that to end loops.

A chain names the workflows of the alerts that have led to something, oldest first, with commas. A
run that an alert starts has a chain, and passes it on: to its sub-runs, to the workflows that
follow it, and to the runs, retries, events and backfills that its tasks request (`AfterAlert`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from grampus.ledger.alerts.commands import ALERT_REQUEST, AfterAlert
from grampus.ledger.alerts.subjects import BACKFILL, START
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import RunRetried, RunSubmitted
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.topics.events import TopicEventPublished
from grampus.storage.sqlite.database import Database

#: How long a chain is kept in ms, and how many old ones are deleted for each new one.
KEEP_MS, MAX_DELETED = 30 * 24 * 3_600_000, 3
#: How many steps after an alert may be inferred. Without a limit, the runs of a busy cluster would
#: pass a chain on to each other forever.
MAX_GUESSES = 2
#: How many of the newest chains are searched for a run that is active, and their maximum age in
#: ms: a run that hangs must not be taken for the sender of all requests.
MAX_SEARCHED, SEARCHED_MS = 100, 3_600_000
#: Prefix of the `request` of a run that follows other workflows.
_FOLLOWER_REQUEST = "after:"


class Chain(NamedTuple):
    names: str = ""
    guesses: int = 0


def read_chain(db: Database, id: str) -> Chain:
    """Returns the chain of a run, a backfill or an event. A run has that of its owner unless it has
    its own."""
    while id:
        if row := db.one("SELECT chain, guesses FROM alert_effect WHERE id = ?", (id,)):
            return Chain(*row)
        id = db.value("SELECT owner FROM origin WHERE run = ?", (id,))
    return Chain()


def chain_of_alert(db: Database, run: str, subject: str) -> str:
    """Returns the chain of what an alert reports."""
    if subject.startswith(START):
        return _chain_of_follower(db, subject.removeprefix(START)).names
    return read_chain(db, subject.removeprefix(BACKFILL) if BACKFILL in subject else run).names


def chain_of_notification(db: Database, notification: int) -> str:
    """Returns the chain of what a message leads to. The shortest one of its alerts counts, because
    a message with news is not the repetition of an earlier one."""
    row = db.one(
        "SELECT chain, iif(workflow = '', event, workflow) FROM alert WHERE notification = ?"
        " ORDER BY chain <> '', length(chain) - length(replace(chain, ',', '')), workflow = '',"
        " revision LIMIT 1",
        (notification,),
    )
    return "test" if row is None else ",".join(filter(None, row))


def _chain_of_follower(db: Database, schedule: str) -> Chain:
    """Returns the chain of the newest success that a schedule with `after` has processed."""
    run = db.value(
        "SELECT (SELECT d.run FROM data d WHERE d.name = n.name AND d.revision = f.seen) AS run"
        " FROM follower f JOIN follower_name n ON n.schedule = f.schedule WHERE f.schedule = ?"
        " ORDER BY run DESC LIMIT 1",
        (schedule,),
    )
    return read_chain(db, run)


def pass_on(tx: RunTransaction, events: Sequence[object]) -> None:
    """Stores the chains of the runs that a command has created."""
    for event in events:
        if type(event) is RunSubmitted and not event.owner:
            _store(tx, event.at, event.run, _find_origin(tx.db, event))
        elif type(event) is RunRetried and not is_started_by_alert(tx, event.run):
            # A user has asked for it. If a task has, `AfterAlert` stores a chain again.
            tx.db.execute("DELETE FROM alert_effect WHERE id = ?", (event.run,))


def is_started_by_alert(tx: RunTransaction, run: str) -> bool:
    """Returns True for a run that an alert has started, and for its sub-runs, which have the same
    `request`."""
    request: str = tx.db.value("SELECT request FROM run WHERE id = ?", (run,)) or ""
    return request.startswith(ALERT_REQUEST)


def _find_origin(db: Database, event: RunSubmitted) -> Chain:
    if event.event:
        return read_chain(db, f"event {event.event}")
    request: str = db.value("SELECT request FROM run WHERE id = ?", (event.run,)) or ""
    if request.startswith(_FOLLOWER_REQUEST):
        return _chain_of_follower(db, event.schedule or event.workflow)
    # The id of a message ends with that of its notification.
    notification = request.rpartition("-")[2]
    if request.startswith(ALERT_REQUEST) and notification.isdecimal():
        return Chain(chain_of_notification(db, int(notification)))
    return Chain()


def _store(tx: RunTransaction, at: int, id: str, chain: Chain) -> None:
    if not chain.names:
        return
    tx.db.execute(
        "INSERT OR REPLACE INTO alert_effect (id, chain, guesses, at) VALUES (?, ?, ?, ?)",
        (id, *chain, at),
    )
    tx.db.execute(
        "DELETE FROM alert_effect WHERE id IN"
        " (SELECT id FROM alert_effect WHERE at < ? ORDER BY at, id LIMIT ?)",
        (at - KEEP_MS, MAX_DELETED),
    )


def keep_chain(tx: RunTransaction, command: AfterAlert, events: Sequence[object]) -> None:
    """Stores the chain of all that the command within `command` has started."""
    for id in _list_started(tx.db, events):
        _store(tx, command.at, id, Chain(command.chain, command.guesses))


def _list_started(db: Database, events: Sequence[object]) -> list[str]:
    """Returns what the events have started. Replicas are left out: they run for weeks."""
    found = []
    for event in events:
        if isinstance(event, RunSubmitted | RunRetried):
            if db.one("SELECT 1 FROM service WHERE name = ?", (event.workflow,)) is None:
                found.append(event.run)
        elif backfill := getattr(event, "backfill", None):
            # It is `BackfillChanged`, whose package imports this one.
            found.append(backfill)
        elif isinstance(event, TopicEventPublished) and event.is_followed:
            found.append(f"event {event.revision}")
    return found


def find_requesting_chain(queries: RunQueries, run: str | None, now: int) -> Chain:
    """Returns the chain of the run whose task sends a request.

    `run` is None if the request does not name its sender, as one of `curl`. Then it is attributed
    to the active run with the longest chain, if there is any."""
    if run is not None:
        return read_chain(queries.database, run)
    rows = queries.database.query(
        "SELECT e.chain, e.guesses + 1 FROM (SELECT * FROM alert_effect ORDER BY at DESC LIMIT ?) e"
        " CROSS JOIN run r WHERE r.id = e.id AND r.ended IS NULL AND r.state <> 'QUEUED'"
        " AND e.guesses < ? AND e.at > ?",
        (MAX_SEARCHED, MAX_GUESSES, now - SEARCHED_MS),
    )
    found = [Chain(*row) for row in rows]
    return max(found, key=lambda each: (each.names.count(","), -each.guesses), default=Chain())
