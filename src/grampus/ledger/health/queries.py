"""Reads the recorded conditions, and the facts that their rules need."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from itertools import takewhile

import msgspec

from grampus.consensus.members import Members
from grampus.domain.health.condition import Condition
from grampus.domain.health.tracker import Record
from grampus.domain.health.work_rules import SilentWorker, SkippingSchedule, UnservedGroup
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.alerts.queries import list_mutes, list_rules
from grampus.ledger.bucket.queries import read_problems, reported_problem
from grampus.ledger.reservations.queries import is_cluster
from grampus.ledger.runs.queries.queries import RunQueries

#: How many of a schedule's newest ticks are read.
MAX_TICKS = 100

_LAST_TO_GO = """
SELECT name, draining AND NOT leaving AS drained,
    CASE WHEN draining AND NOT leaving THEN coalesce(draining_since, ended, opened)
    ELSE coalesce(ended, silent, draining_since, opened) END AS gone
FROM session
WHERE id IN (SELECT max(id) FROM session WHERE forgotten = 0 GROUP BY name)
AND grp = ? AND (draining OR ended IS NOT NULL OR silent IS NOT NULL)
AND name NOT IN (SELECT name FROM ephemeral_worker) ORDER BY gone DESC LIMIT 1
"""
#: The size of ephemeral workers stays after their sessions are deleted.
_HAD_EPHEMERAL_SINCE = """
SELECT 1 FROM worker_size z WHERE z.grp = ?1 AND (z.at >= ?2 OR EXISTS (
    SELECT 1 FROM session WHERE grp = ?1 AND opened >= ?2
    AND (forgotten OR name IN (SELECT name FROM ephemeral_worker))))
"""
_LIVE_TRIALS = """
SELECT r.id FROM run r JOIN workflow_version v ON v.name = r.workflow AND v.version = r.version
WHERE r.state IN ('RUNNING', 'PAUSED') AND v.trial
"""
_REUSABLE_TOKEN = """
SELECT 1 FROM join_token t LEFT JOIN join_group g ON g.token = t.id
WHERE t.reusable AND t.expires > ?2 AND coalesce(g.grp, ?1) = ?1 LIMIT 1
"""
_IS_BLOCKED = """
SELECT 1 FROM schedule s, workflow w
WHERE s.workflow = ? AND w.name = ? AND NOT s.paused AND NOT w.paused AND EXISTS (
    SELECT 1 FROM run WHERE workflow = w.name
    AND state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING'))
"""


def read_records(queries: RunQueries) -> list[Record]:
    rows = queries.database.query(
        "SELECT present, incident, incidents, kind, subject, cause, remedy, severity, since,"
        " evidence FROM health_condition ORDER BY since, kind, subject"
    )
    return [Record(Condition(*row[3:]), bool(row[0]), row[1], row[2]) for row in rows]


def read_silenced(queries: RunQueries, now: int) -> list[str]:
    """Returns the workflow patterns whose alerts would reach nobody. `*` includes the cluster."""
    if not any("worker" in rule.events for rule in list_rules(queries)):
        return ["*"]
    return [mute.scope for mute in list_mutes(queries, now)]


def read_silent_workers(queries: RunQueries) -> list[SilentWorker]:
    may_leave = "draining OR name IN (SELECT name FROM ephemeral_worker)"
    if is_cluster(queries):
        may_leave += " OR name NOT IN (SELECT name FROM worker_key)"
    rows = queries.database.query(
        f"SELECT name, grp, id, registered, silent, {may_leave}, busy FROM session"
        " INDEXED BY session_live WHERE ended IS NULL AND silent IS NOT NULL ORDER BY name"
    )
    return [
        SilentWorker(name, group, session, registered, since, bool(leaves), busy > 0)
        for name, group, session, registered, since, leaves, busy in rows
    ]


def read_groups(queries: RunQueries, names: Iterable[str], now: int) -> list[UnservedGroup]:
    db, groups = queries.database, []
    for name in names:
        worker, was_drained, gone = db.one(_LAST_TO_GO, (name,)) or ("", False, 0)
        awaits_first = not worker and db.one(_REUSABLE_TOKEN, (name, now))
        if awaits_first or db.one(_HAD_EPHEMERAL_SINCE, (name, gone)):
            groups.append(UnservedGroup(name, is_autoscaled=True))
        else:
            groups.append(UnservedGroup(name, worker, bool(was_drained)))
    return groups


def read_live_trials(queries: RunQueries) -> set[str]:
    return {run for (run,) in queries.database.query(_LIVE_TRIALS)}


def read_skipping(queries: RunQueries, names: Iterable[str] | None) -> list[SkippingSchedule]:
    """Returns those of these schedules, or of all, that an unfinished run makes skip ticks."""
    db, found = queries.database, []
    if names is None:
        names = [name for (name,) in db.query("SELECT workflow FROM schedule ORDER BY workflow")]
    sql = "SELECT outcome, reason, at FROM tick WHERE workflow = ? ORDER BY tick DESC LIMIT ?"
    for name in names:
        if db.value(sql, (name, 1)) != "skipped":
            continue
        newest = list(db.query(sql, (name, MAX_TICKS)))
        ticks = list(takewhile(lambda tick: tick[0] == "skipped", newest))
        if ticks and db.one(_IS_BLOCKED, (name, workflow_of(name))):
            since = ticks[-1][2] if len(ticks) < MAX_TICKS else 0
            found.append(SkippingSchedule(name, len(ticks), ticks[0][1], since))
    return found


def read_bucket_problems(queries: RunQueries) -> dict[str, str]:
    servers = list(read_problems(queries))
    if servers and is_cluster(queries):  # A removed server can't withdraw its report.
        stored = queries.database.value("SELECT value FROM meta WHERE key = 'members'")
        members = Members.decode(stored)
        servers = [server for server in servers if members.named(server)]
    return {server: reported_problem(queries, server)[0] for server in servers}


def read_held(queries: RunQueries, among: Collection[str] | None) -> dict[str, str]:
    """Returns the reason for each held workflow. `among` limits the search to these names."""
    only = "1" if among is None else "w.name IN (SELECT value FROM json_each(?))"
    rows = queries.database.query(
        "SELECT w.name, CAST(v.content AS TEXT) ->> 'held'"
        " FROM workflow w JOIN workflow_version v USING (name, version)"
        f" WHERE NOT w.deleted AND {only} AND instr(v.content, CAST('\"held\":' AS BLOB))",
        () if among is None else (msgspec.json.encode(sorted(among)).decode(),),
    )
    return {name: why for name, why in rows if why}
