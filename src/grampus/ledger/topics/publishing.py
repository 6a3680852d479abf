"""Publishes events, and stores which schedules follow a topic.

An event gets a row `waiting` for each schedule that follows its topic, in the same transaction. So
for each of these schedules, every event has either exactly one run, or a row with the reason why it
has none. Its data stays while one of them waits for it, or keeps it for a replay.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from grampus.domain.schedules.event_schedule import HOOK_TOPICS
from grampus.domain.schedules.schedule_names import name_range, schedules_of, workflow_of
from grampus.ledger import meta_rows
from grampus.ledger.apply_versions import REFUSED_EVENTS_VERSION
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.datasets.trial_effects import event_id, forget_effect, record_cause
from grampus.ledger.runs.apply.datasets.trials import find_written, trial_of_actor
from grampus.ledger.runs.apply.rows import event_rows
from grampus.ledger.runs.apply.rows.event_rows import EVENT_OVERHEAD, Stage, backlog_size
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.topics.commands import PublishEvent
from grampus.ledger.topics.events import TopicEventPublished

#: Maximum size in bytes of all events that wait for their runs. Each counts EVENT_OVERHEAD more.
MAX_WAITING_BYTES = 32 * 1024 * 1024
#: The limit for a schedule's kept events, and for its held ones. Beyond it, kept ones refuse the
#: senders of their topic, and held ones go on counting towards MAX_WAITING_BYTES.
MAX_BACKLOG_BYTES = 32 * 1024 * 1024
#: How long keys of events are stored in ms, and how many at most.
KEY_LIFE_MS, MAX_KEYS = 86_400_000, 100_000
#: Maximum number of old keys that one command deletes. It is more than the command adds.
_DELETED_KEYS = 3


def publish_event(tx: RunTransaction, command: PublishEvent) -> tuple[int, bool] | Refusal:
    db, topic, trial = tx.db, command.topic, trial_of_actor(tx)
    schedules = [
        schedule
        for (schedule,) in db.query(
            "SELECT schedule FROM topic_schedule WHERE topic = ? ORDER BY schedule", (topic,)
        )
    ]
    if trial and command.key and any(find_written(tx, workflow_of(each)) for each in schedules):
        # Its runs write private copies, so the real event with this key still has to start its own.
        command = replace(command, key=f"{trial}/{command.key}")
    if command.key:
        known = db.one(
            "SELECT event, at FROM topic_key WHERE topic = ? AND key = ?", (topic, command.key)
        )
        if known is not None and not _is_expired(known[1], command.at):
            return known[0], False
    if tx.version >= REFUSED_EVENTS_VERSION:
        for name in schedules:
            if backlog_size(tx, name, Stage.KEPT) >= MAX_BACKLOG_BYTES:
                return Refusal(
                    "too-many",
                    f"{name} keeps events of {MAX_BACKLOG_BYTES >> 20} MiB for a replay, which is"
                    f" the limit: send this one again after `grampus schedule replay {name}` or"
                    " `discard`",
                )
    if schedules and _count_bytes(tx, len(command.data) + EVENT_OVERHEAD) > MAX_WAITING_BYTES:
        _count_bytes(tx, -len(command.data) - EVENT_OVERHEAD)
        return Refusal(
            "too-many",
            f"events of {MAX_WAITING_BYTES >> 20} MiB wait for their runs, which is the limit: send"
            " this one again later",
        )
    event = tx.emit(
        TopicEventPublished, at=command.at, keep=False, topic=topic, is_followed=bool(schedules)
    ).revision
    if schedules:
        db.execute(
            "INSERT INTO topic_event (revision, topic, at, data) VALUES (?, ?, ?, ?)",
            (event, topic, command.at, command.data),
        )
        if tx.actor is not None and tx.actor.run:
            sql = "UPDATE topic_event SET sender = ? WHERE revision = ?"
            db.execute(sql, (tx.actor.run, event))
            if trial:
                db.execute("INSERT INTO trial_event VALUES (?, ?)", (event, trial))
            else:
                record_cause(tx, event_id(event), tx.actor.run)
        event_rows.add_waiting(
            db, [(name, event, event, topic, command.at, command.at) for name in schedules]
        )
    if command.key:
        _remember_key(tx, command, event)
    if topic.startswith(HOOK_TOPICS):
        db.execute(
            "UPDATE hook SET received = ?, events = events + 1 WHERE name = ?",
            (command.at, topic.removeprefix(HOOK_TOPICS)),
        )
    return event, True


def keep_request(tx: RunTransaction, event: int, request: bytes) -> None:
    """Stores headers and query with an event, if a schedule waits for it."""
    update = "UPDATE topic_event SET request = ? WHERE revision = ? RETURNING 1"
    if request and tx.db.one(update, (request, event)) is not None:
        _count_bytes(tx, len(request))


def _is_expired(since: int, at: int) -> bool:
    """Returns True if a key that was stored at `since` can identify another event at the time
    `at`."""
    return since < at - KEY_LIFE_MS


def _remember_key(tx: RunTransaction, command: PublishEvent, event: int) -> None:
    """Stores the key, and deletes some keys that are too old or exceed the limit."""
    db = tx.db
    again = db.value(
        "DELETE FROM topic_key WHERE topic = ? AND key = ? RETURNING 1",
        (command.topic, command.key),
    )
    if again is not None:
        meta_rows.add_to(db, "topic_keys", -1)
    db.execute(
        "INSERT INTO topic_key (topic, key, event, at) VALUES (?, ?, ?, ?)",
        (command.topic, command.key, event, command.at),
    )
    keys: int = meta_rows.add_to(db, "topic_keys", 1)
    old = list(
        db.query(
            "SELECT topic, key FROM topic_key WHERE at < ? ORDER BY at, topic, key LIMIT ?",
            (command.at if keys > MAX_KEYS else command.at - KEY_LIFE_MS, _DELETED_KEYS),
        )
    )
    db.executemany("DELETE FROM topic_key WHERE topic = ? AND key = ?", old)
    meta_rows.add_to(db, "topic_keys", -len(old))


def _count_bytes(tx: RunTransaction, change: int) -> int:
    """Adds `change` to the size of all waiting events in bytes, and returns the sum."""
    size: int = meta_rows.add_to(tx.db, "topic_bytes", change)
    return size


def release_event(tx: RunTransaction, event: int) -> None:
    db = tx.db
    sql = "SELECT max(is_charged) FROM event_start WHERE event = ? AND outcome = 'waiting'"
    if charges := db.value(sql, (event,)):
        return
    sql = "SELECT length(data) + length(request) FROM topic_event WHERE revision = ? AND is_charged"
    if (size := db.value(sql, (event,))) is not None:
        _count_bytes(tx, -size - EVENT_OVERHEAD)
    is_kept = db.one("SELECT 1 FROM event_start WHERE event = ? AND stage = 'kept'", (event,))
    if charges is None and not is_kept:
        db.execute("DELETE FROM topic_event WHERE revision = ?", (event,))
        _forget_trial(tx, event)
    elif size is not None:
        db.execute("UPDATE topic_event SET is_charged = 0 WHERE revision = ?", (event,))


def _forget_trial(tx: RunTransaction, event: int) -> None:
    tx.db.execute("DELETE FROM trial_event WHERE event = ?", (event,))
    forget_effect(tx.db, event_id(event))


def follow_topics(
    tx: RunTransaction,
    at: int,
    workflow: str,
    set_aside: Callable[[RunTransaction, int, str, str], None],
) -> None:
    """Stores which topics the schedules of a workflow follow, from its newest version. Only later
    events start runs. `set_aside` gets each schedule that has lost its topic, and the reason."""
    db = tx.db
    version = db.value("SELECT version FROM workflow WHERE name = ? AND deleted = 0", (workflow,))
    known = {} if version is None else schedules_of(tx.definition(workflow, version))
    topics = {name: schedule.event for name, schedule in known.items() if schedule.event}
    before = dict(
        db.query(
            "SELECT schedule, topic FROM topic_schedule WHERE schedule = ?"
            " OR (schedule > ? AND schedule < ?) ORDER BY schedule",
            name_range(workflow),
        )
    )
    for name, topic in before.items():
        if topics.get(name) != topic:
            db.execute("DELETE FROM topic_schedule WHERE schedule = ?", (name,))
            set_aside(tx, at, name, f"{name} does not follow {topic} any more")
    db.executemany(
        "INSERT INTO topic_schedule (schedule, topic) VALUES (?, ?)",
        [(name, topic) for name, topic in topics.items() if before.get(name) != topic],
    )
