"""Queries about alerts, for `RunReaders.query`."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec.structs import replace

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.ledger.alerts.commands import RUN_CHANNEL, Part
from grampus.ledger.alerts.subjects import INCIDENT, RUN_SUBJECTS, SERVICE
from grampus.ledger.alerts.titles import (
    MAX_READ_FOR_TITLE,
    MAX_TITLE,
    AlertGroup,
    describe,
    find_lead_group,
    shorten,
    summarize,
    title_of,
)
from grampus.ledger.alerts.views import (
    AlertBatch,
    AlertView,
    MuteView,
    NotificationView,
    RuleView,
    WaitingChannel,
)
from grampus.ledger.labels.rows import read_labels, split_labels
from grampus.ledger.runs.former_names import names_with_runs
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.workers.task_workers import read_failed_worker
from grampus.storage.sqlite.database import Database

#: How many of the newest notifications of a channel are searched for alerts like those that wait.
NEWEST = 10
#: Number of failed tries after which a channel counts as unreachable.
TROUBLED_TRIES = 3
_NOTIFICATION = """
SELECT id, channel, state, try, epoch, next, waited, repeated, error, alerts, test, opened, ended,
    parts FROM notification
"""
_PARTS = msgspec.json.Decoder(tuple[Part, ...])

_NEWEST = """
SELECT id, opened FROM notification WHERE channel = ?1 AND test = 0 AND state <> 'stopped'
ORDER BY id DESC LIMIT ?2
"""
_WITH_FAILURES = f"""
SELECT n.opened FROM ({_NEWEST}) n
WHERE EXISTS (SELECT 1 FROM alert WHERE notification = n.id AND event = 'failed') ORDER BY n.id
"""
_WAITING = """
SELECT workflow, event, count(*), max(revision), min(at), max(at) FROM alert
WHERE channel = ?1 AND notification IS NULL GROUP BY workflow, event
"""
#: Which of the newest notifications had alerts of the same workflow and kind as one that waits.
_REPORTED = f"""
SELECT a.workflow, a.event, n.opened FROM ({_NEWEST}) n CROSS JOIN alert a
WHERE a.notification = n.id AND (a.workflow, a.event) IN
    (SELECT workflow, event FROM alert WHERE channel = ?1 AND notification IS NULL)
GROUP BY n.id, a.workflow, a.event ORDER BY n.id
"""


def list_rules(queries: RunQueries) -> list[RuleView]:
    rows = queries.database.query(
        "SELECT id, events, scope, channel, author, created, tags, owners"
        " FROM alert_rule ORDER BY id"
    )
    return [
        RuleView(*(id, tuple(events.split(",")), *rest, split_labels(tags), split_labels(owners)))
        for id, events, *rest, tags, owners in rows
    ]


def list_mutes(queries: RunQueries, now: int) -> list[MuteView]:
    """Returns the scopes that are muted at the time `now`."""
    rows = queries.database.query(
        "SELECT scope, until, author FROM alert_mute WHERE until > ? ORDER BY scope", (now,)
    )
    return [MuteView(*row) for row in rows]


def list_waiting(queries: RunQueries) -> tuple[list[WaitingChannel], list[NotificationView]]:
    """Returns the channels with waiting alerts, and all notifications that have not ended."""
    db = queries.database
    with db.transaction():
        channels = db.query(
            "SELECT c.name, (SELECT max(revision) FROM alert WHERE channel = c.name"
            " AND notification IS NULL) + c.omitted, c.opened, c.streak,"
            " (SELECT count(*) FROM notification WHERE channel = c.name AND ended IS NULL"
            " AND partial = 0)"
            " FROM alert_channel c WHERE c.waiting > 0 ORDER BY c.name"
        )
        open = db.query(
            f"{_NOTIFICATION.format('NULL')} INDEXED BY notification_open WHERE ended IS NULL"
            " ORDER BY channel, id"
        )
        waiting = [
            WaitingChannel(*(*row, _list_batches(db, row[0]), _list_failures(db, row[0])))
            for row in channels
        ]
        return waiting, [_notification(row) for row in open]


def _list_batches(db: Database, channel: str) -> tuple[AlertBatch, ...]:
    """Returns the waiting alerts of a channel."""
    reported: dict[tuple[str, str], tuple[int, ...]] = {}
    for workflow, event, opened in db.query(_REPORTED, (channel, NEWEST)):
        reported[workflow, event] = (*reported.get((workflow, event), ()), opened)
    batches: dict[tuple[bool, tuple[int, ...]], AlertBatch] = {}
    for workflow, event, *row in db.query(_WAITING, (channel,)):
        # A health condition alerts only once, so it is always news.
        earlier = () if event == "worker" else reported.get((workflow, event), ())
        key = (event == "failed", earlier)
        batch, known = AlertBatch(*key, *row), batches.get(key)
        batches[key] = batch if known is None else _join(known, batch)
    return tuple(batches.values())


def _join(one: AlertBatch, other: AlertBatch) -> AlertBatch:
    return AlertBatch(
        one.is_failure,
        one.reported,
        one.count + other.count,
        max(one.newest, other.newest),
        min(one.first_at, other.first_at),
        max(one.newest_at, other.newest_at),
    )


def _list_failures(db: Database, channel: str) -> tuple[int, ...]:
    """Returns when those of the newest notifications of a channel were made that had failures."""
    return tuple(opened for (opened,) in db.query(_WITH_FAILURES, (channel, NEWEST)))


def list_notifications(
    queries: RunQueries,
    limit: int,
    before: int | None = None,
    channel: str = "",
    visible: Visible = ALL_NAMES,
) -> list[tuple[NotificationView, str]]:
    """Returns notifications with their titles, newest first, beginning before the id `before`."""
    below = 2**62 if before is None else before
    condition = "channel = ? AND id < ?" if channel else "id < ?"
    rows = queries.database.query(
        f"{_NOTIFICATION} WHERE {condition}{_only(visible)} ORDER BY id DESC LIMIT ?",
        (channel, below, limit) if channel else (below, limit),
    )
    found = [_notification(row) for row in rows]
    return [(view, _read_title(queries, view)) for view in found]


def _read_title(queries: RunQueries, view: NotificationView) -> str:
    if view.alerts <= MAX_READ_FOR_TITLE:
        return title_of(view, _read_alerts(queries, view.id, MAX_READ_FOR_TITLE))
    rows = queries.database.query(
        "SELECT event, workflow, count(*), max(revision), iif(min(run) = max(run), min(run), ''),"
        " min(subject IN (?, ?)) FROM alert WHERE notification = ? GROUP BY event, workflow"
        " ORDER BY min(revision)",
        (*RUN_SUBJECTS, view.id),
    )
    groups = [AlertGroup(*(*row[:5], bool(row[5]))) for row in rows]
    lead = find_lead_group(groups, view.alerts)
    if lead is None:
        return summarize(groups, view.alerts)
    (alert,) = _read_alerts(queries, view.id, 1, lead.newest)
    return shorten(describe(alert), MAX_TITLE)


def read_notification(
    queries: RunQueries, id: int, limit: int, visible: Visible = ALL_NAMES
) -> tuple[NotificationView, list[AlertView]] | None:
    """Returns a notification with its first alerts, or None."""
    db = queries.database
    with db.transaction():
        row = db.one(f"{_NOTIFICATION} WHERE id = ?{_only(visible)}", (id,))
        if row is None:
            return None
        return _notification(row), _read_alerts(queries, id, limit)


def _read_alerts(
    queries: RunQueries, notification: int, limit: int, first: int = 0
) -> list[AlertView]:
    """Returns the alerts of a notification from the revision `first` on."""
    rows = queries.database.query(
        "SELECT a.revision, a.event, a.workflow, a.run, a.task, a.text, a.at, a.duration,"
        " a.event = 'failed' AND f.workflow IS NULL AND a.subject IN ('', ?) AND EXISTS"
        " (SELECT 1 FROM workflow WHERE name = a.workflow AND deleted = 0), a.subject,"
        " f.workflow IS NOT NULL FROM alert a LEFT JOIN failing f ON f.workflow = a.workflow"
        " WHERE a.notification = ? AND a.revision >= ? ORDER BY a.revision LIMIT ?",
        (SERVICE, notification, first, limit),
    )
    names = {row[2] for row in rows}
    owners = {name: read_labels(queries.database, name).owners for name in names}
    views = []
    for row in rows:
        is_over = bool(row[8]) or _is_resolved(queries, row[9])
        view = AlertView(*(*row[:8], is_over, row[9], bool(row[10]), owners.get(row[2], ())))
        if view.event in ("recovered", "succeeded") and not view.subject:
            *former, _ = names_with_runs(queries.database, view.workflow)
            view = replace(view, former_names=tuple(former))
        views.append(replace(view, worker=_find_worker(queries, view)))
    return views


def _find_worker(queries: RunQueries, alert: AlertView) -> str:
    if not alert.task or alert.event not in ("failed", "retry"):
        return ""
    db = queries.database
    found = db.one("SELECT workflow, version FROM run WHERE id = ?", (alert.run,))
    graph = None if found is None else queries.graph(*found)
    if graph is None:
        return ""
    if graph.is_dynamic and alert.event == "failed":  # The cause may be one of its calls.
        run = queries.run(alert.run)
        return run.failure.worker if run and run.failure else ""
    return read_failed_worker(db, graph, alert.run, alert.task, alert.at)


def _is_resolved(queries: RunQueries, subject: str) -> bool:
    return subject.startswith(INCIDENT) and not queries.database.one(
        "SELECT 1 FROM health_condition WHERE incident = ?", (subject.removeprefix(INCIDENT),)
    )


def count_waiting(queries: RunQueries, visible: Visible = ALL_NAMES) -> list[tuple[str, int]]:
    """Returns the channels with alerts that wait for a notification, and the number of those
    alerts."""
    sql = "SELECT name, waiting + omitted FROM alert_channel WHERE waiting > 0 ORDER BY name"
    if not visible.is_all:
        sql = (
            "SELECT channel, count(*) FROM alert WHERE notification IS NULL"
            f" AND {visible.sql('workflow')} AND {_is_visible_channel(visible)}"
            " GROUP BY channel ORDER BY channel"
        )
    return list(queries.database.query(sql))


def _only(visible: Visible) -> str:
    """Returns the further condition for notifications whose alerts are all visible. The title and
    the counts of any other would tell of hidden workflows."""
    if visible.is_all:
        return ""
    alerts = "FROM alert a WHERE a.notification = notification.id"
    return (
        f" AND (SELECT min({visible.sql('workflow')}) {alerts}) AND {_is_visible_channel(visible)}"
    )


def _is_visible_channel(visible: Visible) -> str:
    started = visible.sql(f"substr(channel, {len(RUN_CHANNEL) + 1})")
    return f"(channel NOT GLOB '{RUN_CHANNEL}*' OR {started})"


def list_troubled(queries: RunQueries) -> list[tuple[str, str]]:
    """Returns the unreachable channels, each with its newest error. A channel is unreachable if
    several tries have failed, or if its newest message is undeliverable or has arrived only in
    part, until a message arrives whole."""
    db = queries.database
    found: dict[str, str] = {}
    for (channel,) in db.query("SELECT name FROM alert_channel ORDER BY name"):
        row = db.one(
            "SELECT state, try, error FROM notification WHERE channel = ?1 AND error <> ''"
            " AND test = 0 AND id > coalesce((SELECT max(id) FROM notification WHERE channel = ?1"
            " AND state = 'sent' AND error = ''), 0) AND state <> 'stopped'"
            " ORDER BY id DESC LIMIT 1",
            (channel,),
        )
        if row is not None and (row[0] in ("undeliverable", "sent") or row[1] >= TROUBLED_TRIES):
            found[channel] = row[2]
    return list(found.items())


def _notification(row: tuple[Any, ...]) -> NotificationView:
    id, channel, state, tries, epoch, next, waited, repeated, error, alerts, test = row[:11]
    opened, ended, parts = row[11:]
    return NotificationView(
        id, channel, state, tries, epoch, next, waited, bool(repeated), error, alerts, bool(test),
        opened, ended, None if parts is None else _PARTS.decode(parts or "[]"),
    )  # fmt: skip
