"""Handlers of notifications, which are messages with one or more alerts, and of their tries.

| state | |
|---|---|
| `sending` | a try is committed; the leader sends only after that |
| `waiting` | the next try has not begun |
| `sent` | final; with an error if it has arrived only in part |
| `undeliverable` | final, unless it was refused early and a user changes the connection |
| `stopped` | final, and never tried: see `loops` |
"""

from __future__ import annotations

import msgspec

from grampus.ledger.alerts.chains import chain_of_notification
from grampus.ledger.alerts.commands import (
    MAX_OPEN,
    BeginTry,
    DropAlerts,
    EndPartialTry,
    EndTry,
    OpenNotification,
    SendTest,
)
from grampus.ledger.alerts.events import AlertRulesChanged, NotificationChanged
from grampus.ledger.alerts.raising import UNDELIVERABLE, join_lines, own_rules, write_alert
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal

#: How long notifications are kept after their end, in ms, and how many of them one command deletes.
KEEP_MS, MAX_DELETED = 90 * 24 * 3_600_000, 100
#: How many of the newest notifications of a channel keep all of their alerts, and how many alerts
#: each older one keeps. Otherwise a workflow that fails all the time would fill the ledger.
MAX_WHOLE, MAX_KEPT = 100, 10
#: Two notifications of a channel follow each other closely if at most this many ms are between
#: them.
CLOSE_MS = 600_000
#: How many workflows are searched for further channels. Each definition has to be decoded.
MAX_ASKED = 20
#: The workflows of one notification, and of the newest notification of each channel.
_WORKFLOWS = """
SELECT DISTINCT workflow FROM alert WHERE workflow <> '' AND notification IN (
    SELECT ?1 UNION ALL
    SELECT (SELECT n.id FROM notification n WHERE n.channel = c.name AND n.state = 'sent'
        AND n.test = 0 ORDER BY n.id DESC LIMIT 1) FROM alert_channel c
) ORDER BY workflow LIMIT ?2
"""
#: Maximum number of notifications of a channel that have arrived in part and are tried again. They
#: do not count for MAX_OPEN, so that one full mailbox does not hold back the mail of the others.
MAX_PARTIAL = 100
#: For how long after it was made a refused notification is sent again if its connection changes.
REOPEN_MS = 24 * 3_600_000


def open_notification(tx: RunTransaction, command: OpenNotification) -> int | Refusal:
    """Makes a notification of the waiting alerts, and begins its first try."""
    db = tx.db
    if refusal := _check_epoch(tx, command.epoch):
        return refusal
    found = db.one("SELECT waiting, omitted FROM alert_channel WHERE name = ?", (command.channel,))
    if found is None or not found[0]:
        return Refusal("conflict", f"no alerts wait for {command.channel}")
    if _count_open(tx, command.channel) >= MAX_OPEN:
        return Refusal("too-many", f"{command.channel} has {MAX_OPEN} notifications under way")
    waiting, omitted = found
    notification = _insert(
        tx, command.at, command.channel, "sending", epoch=command.epoch, alerts=waiting + omitted
    )
    db.execute(
        "UPDATE alert SET notification = ? WHERE channel = ? AND notification IS NULL",
        (notification, command.channel),
    )
    db.execute(
        "UPDATE alert_channel SET waiting = 0, omitted = 0, opened = ?1,"
        " streak = CASE WHEN ?1 - opened BETWEEN 0 AND ?2 THEN streak + 1 ELSE 0 END"
        " WHERE name = ?3",
        (command.at, CLOSE_MS, command.channel),
    )
    return notification


def send_test(tx: RunTransaction, command: SendTest) -> int | Refusal:
    """Makes a notification without alerts."""
    if _count_open(tx, command.channel) >= MAX_OPEN:
        return Refusal("too-many", f"{command.channel} has {MAX_OPEN} notifications under way")
    return _insert(tx, command.at, command.channel, "waiting", epoch=0, alerts=0)


def _count_open(tx: RunTransaction, channel: str) -> int:
    count: int = tx.db.value(
        "SELECT count(*) FROM notification WHERE channel = ? AND ended IS NULL AND partial = 0",
        (channel,),
    )
    return count


def _insert(
    tx: RunTransaction, at: int, channel: str, state: str, *, epoch: int, alerts: int
) -> int:
    """Inserts a notification, and returns its id. With the state `sending`, its first try has
    begun. With another state, it is a test whose first try is due."""
    is_test = state == "waiting"
    notification = tx.next_revision()
    tx.emit(
        NotificationChanged, at=at, keep=False, notification=notification, channel=channel,
        state=state,
    )  # fmt: skip
    tx.db.execute(
        "INSERT INTO notification (id, channel, state, try, epoch, next, waited, repeated, error,"
        " alerts, test, opened) VALUES (?, ?, ?, ?, ?, ?, 0, 0, '', ?, ?, ?)",
        (
            notification, channel, state, 0 if is_test else 1, epoch, at if is_test else None,
            alerts, int(is_test), at,
        ),
    )  # fmt: skip
    _shorten_old(tx, channel)
    return notification


def _shorten_old(tx: RunTransaction, channel: str) -> None:
    """Deletes most alerts of the notification that has just become too old to keep all of them.
    Each notification reaches that position once."""
    row = tx.db.one(
        "SELECT id, ended FROM notification WHERE channel = ? ORDER BY id DESC LIMIT 1 OFFSET ?",
        (channel, MAX_WHOLE),
    )
    if row is not None and row[1] is not None:
        tx.db.execute(
            "DELETE FROM alert WHERE notification = ?1 AND revision > (SELECT revision FROM alert"
            " WHERE notification = ?1 ORDER BY revision LIMIT 1 OFFSET ?2)",
            (row[0], MAX_KEPT - 1),
        )


def begin_try(tx: RunTransaction, command: BeginTry) -> int | Refusal:
    """Begins the next try. If the outcome of the previous one is not known, the message may have
    arrived already, and all later tries state that."""
    if refusal := _check_epoch(tx, command.epoch):
        return refusal
    row = tx.db.one(
        "SELECT channel, state, try FROM notification WHERE id = ? AND ended IS NULL",
        (command.notification,),
    )
    if row is None or row[2] != command.last:
        return Refusal("conflict", f"notification {command.notification} has gone on")
    channel, state, last = row
    tx.db.execute(
        "UPDATE notification SET state = 'sending', try = ?, epoch = ?, next = NULL,"
        " repeated = max(repeated, ?) WHERE id = ?",
        (last + 1, command.epoch, int(state == "sending"), command.notification),
    )
    _emit(tx, command.at, command.notification, channel, "sending")
    return int(last) + 1


def end_try(tx: RunTransaction, command: EndTry) -> str | Refusal:
    """Records the outcome of the newest try."""
    row = tx.db.one(
        "SELECT channel, state, try, test FROM notification WHERE id = ?", (command.notification,)
    )
    if row is None or row[2] != command.number:
        return Refusal("conflict", f"try {command.number} is not the newest one")
    channel, before, _, is_test = row
    if before != "sending":
        return str(before)
    is_final = command.outcome != "failed"
    state = command.outcome if is_final else "waiting"
    tx.db.execute(
        "UPDATE notification SET state = ?, next = ?, waited = waited + ?, repeated ="
        " max(repeated, ?), error = ?, ended = ? WHERE id = ?",
        (
            state, None if is_final else command.at + command.delay,
            0 if is_final else command.delay, int(command.may_have_arrived and not is_final),
            join_lines(command.error),
            command.at if is_final else None, command.notification,
        ),
    )  # fmt: skip
    _emit(tx, command.at, command.notification, channel, state)
    if state == "sent" and not command.error:
        tx.db.execute("UPDATE notification SET parts = '' WHERE id = ?", (command.notification,))
    if state == "undeliverable" and not is_test:
        _tell_others(tx, command, channel)
    if state == "sent" and is_test:
        retry_now(tx, command.at, channel)
    if is_final:
        _forget_old(tx, command.at)
    return state


def end_partial_try(tx: RunTransaction, command: EndPartialTry) -> str | Refusal:
    """Records the outcome of the newest try with the parts of the message."""
    end, parts = command.end, command.parts
    is_partial = any(part.state == "accepted" for part in parts)
    channel = tx.db.value(
        "UPDATE notification SET parts = ?, partial = ? WHERE id = ? AND try = ?"
        " AND state = 'sending' RETURNING channel",
        (msgspec.json.encode(parts).decode(), int(is_partial), end.notification, end.number),
    )
    count = tx.db.value(
        "SELECT count(*) FROM notification WHERE channel = ? AND ended IS NULL AND partial",
        (channel,),
    )
    if is_partial and count > MAX_PARTIAL:
        end = msgspec.structs.replace(end, outcome="sent")
    return end_try(tx, end)


def reopen_refused(tx: RunTransaction, at: int, channel: str) -> None:
    """Tries the newest notifications again that the receiver has refused for good, after a user has
    changed the connection."""
    refused = tx.db.query(
        "SELECT id FROM notification WHERE channel = ? AND state = 'undeliverable' AND test = 0"
        " AND opened > ? ORDER BY id DESC LIMIT ?",
        (channel, at - REOPEN_MS, max(0, MAX_OPEN - _count_open(tx, channel))),
    )
    for (notification,) in sorted(refused):
        tx.db.execute(
            "UPDATE notification SET state = 'waiting', next = ?, ended = NULL, parts = ''"
            " WHERE id = ?",
            (at, notification),
        )
        _emit(tx, at, notification, channel, "waiting")


def retry_now(tx: RunTransaction, at: int, channel: str) -> None:
    """Makes the next tries of a channel due immediately, after a user has repaired the channel. The
    time by which they are brought forward does not count as waiting time of the message."""
    later = tx.db.query(
        "SELECT id, next FROM notification WHERE channel = ? AND ended IS NULL AND next > ?"
        " ORDER BY id",
        (channel, at),
    )
    for notification, due in list(later):
        tx.db.execute(
            "UPDATE notification SET next = ?, waited = max(0, waited - ?) WHERE id = ?",
            (at, due - at, notification),
        )
        _emit(tx, at, notification, channel, "waiting")


def drop_alerts(tx: RunTransaction, command: DropAlerts) -> str:
    """Deletes all alerts and notifications that have not been sent."""
    tx.db.execute(
        "DELETE FROM alert WHERE notification IS NULL"
        " OR notification IN (SELECT id FROM notification WHERE ended IS NULL)"
    )
    tx.db.execute("DELETE FROM notification WHERE ended IS NULL")
    tx.db.execute("UPDATE alert_channel SET waiting = 0, omitted = 0")
    tx.db.execute("DELETE FROM health_condition")
    tx.emit(AlertRulesChanged, at=command.at, keep=False, by=command.by)
    return "dropped"


def _tell_others(tx: RunTransaction, command: EndTry, channel: str) -> None:
    """Raises an alert in the other channels that this one cannot be reached. A message that only
    contains such alerts causes none, so two unreachable channels do not report each other
    endlessly."""
    ours = tx.db.value(
        "SELECT count(*) FROM alert WHERE notification = ? AND event <> ?",
        (command.notification, UNDELIVERABLE),
    )
    chain = chain_of_notification(tx.db, command.notification)
    for other in _find_others(tx, command.notification, channel) if ours else ():
        text = f"{channel} cannot be reached: {join_lines(command.error)}"
        write_alert(tx, command.at, other, UNDELIVERABLE, text=text, chain=chain)


def _find_others(tx: RunTransaction, notification: int, channel: str) -> list[str]:
    """Returns the channels of all rules except this one. They include the
    channels in `notify` of some workflows: those that this message and the newest messages of the
    other channels are about. So the definitions of workflows without alerts are not read."""
    rules = tx.db.query("SELECT DISTINCT channel FROM alert_rule ORDER BY channel")
    found = {name for (name,) in rules}
    workflows = tx.db.query(_WORKFLOWS, (notification, MAX_ASKED))
    for (workflow,) in list(workflows):
        found |= {notify.to for notify in own_rules(tx, workflow)}
    return sorted(found - {channel})


def _forget_old(tx: RunTransaction, at: int) -> None:
    """Deletes notifications that ended long before `at`, with their alerts. Also deletes the state
    of channels that have had no notification since then."""
    old = tx.db.query(
        "SELECT id FROM notification WHERE ended < ? ORDER BY ended, id LIMIT ?",
        (at - KEEP_MS, MAX_DELETED),
    )
    for (notification,) in old:
        tx.db.execute("DELETE FROM alert WHERE notification = ?", (notification,))
        tx.db.execute("DELETE FROM notification WHERE id = ?", (notification,))
    if old:
        tx.db.execute("DELETE FROM alert_channel WHERE waiting = 0 AND opened < ?", (at - KEEP_MS,))


def _check_epoch(tx: RunTransaction, epoch: int) -> Refusal | None:
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") == epoch:
        return None
    return Refusal("stale-epoch", f"epoch {epoch} is over")


def _emit(tx: RunTransaction, at: int, notification: int, channel: str, state: str) -> None:
    tx.emit(
        NotificationChanged, at=at, keep=False, notification=notification, channel=channel,
        state=state,
    )  # fmt: skip
