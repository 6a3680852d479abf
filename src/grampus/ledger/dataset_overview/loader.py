"""Finds the schedule that loads a table, and so can fill its gaps."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.schedules.schedule_names import schedules_of, time_zone_of, workflow_of
from grampus.ledger.datasets.users import find_users
from grampus.ledger.runs.former_names import present_name
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version

#: SQL condition for the partitions `p` of a table's latest version.
PRESENT = "p.name = ? AND p.line = '' AND p.part > '' AND p.last IS NULL AND p.content > 0"
_NEWEST_DATED = f"""
SELECT p.part, p.date, p.workflow, p.top FROM dataset_partition p
WHERE {PRESENT} AND p.is_dated ORDER BY p.part DESC LIMIT 1
"""
_LAST_ENDED = """
SELECT t.tick FROM run_tick t CROSS JOIN run r ON r.id = t.run
WHERE t.workflow = ? AND r.ended IS NOT NULL ORDER BY t.tick DESC LIMIT 1
"""
_NEWEST_OF_EACH = f"""
SELECT max(p.part), p.date, p.workflow, t.schedule FROM dataset_partition p
CROSS JOIN run_tick t ON t.run = p.top WHERE {PRESENT} AND p.is_dated GROUP BY 3, 4 ORDER BY 3, 4
"""


class Loader(NamedTuple):
    schedule: str
    tz: str
    #: A partition and the tick that wrote it. They show how names relate to ticks.
    partition: str
    tick: int | None
    #: The newest tick whose run has ended.
    last: int | None


def find_loader(queries: RunQueries, name: str, visible: Visible) -> Loader | None:
    """Returns the schedule that wrote the last dated partition, or else the only one that could."""
    db = queries.database
    partition, tick, writer, run = db.one(_NEWEST_DATED, (name,)) or ("", None, "", "")
    zones = _read_zones(queries, present_name(db, writer), visible) if writer else {}
    if not zones:
        partition, tick = "", None
        for user in find_users(queries, name, visible):
            if user.writes:
                zones |= _read_zones(queries, user.workflow, visible)
    schedule = db.value("SELECT schedule FROM run_tick WHERE run = ?", (run,))
    if len(zones) == 1:
        (schedule,) = zones
    if schedule not in zones:
        return None
    last = db.value(_LAST_ENDED, (workflow_of(schedule),))
    return Loader(schedule, zones[schedule], partition, tick, last)


def find_sharing_loaders(queries: RunQueries, name: str) -> list[Loader]:
    """Returns the schedules that have written partitions of a table, if there are several. `last`
    is None, because one of them may be ahead of another."""
    db, found = queries.database, []
    for partition, tick, writer, schedule in db.query(_NEWEST_OF_EACH, (name,)):
        zones = _read_zones(queries, present_name(db, writer), ALL_NAMES)
        if len(zones) == 1:
            (schedule,) = zones
        if schedule in zones:
            found.append(Loader(schedule, zones[schedule], partition, tick, None))
    return found if len({each.schedule for each in found}) > 1 else []


def _read_zones(queries: RunQueries, name: str, visible: Visible) -> dict[str, str]:
    """Returns the schedules of a workflow that can be backfilled, with their time zones."""
    if not visible.has(name) or (workflow := newest_version(queries, name)) is None:
        return {}
    schedules = schedules_of(workflow).items()
    return {each: time_zone_of(workflow, each) for each, rule in schedules if not rule.event}
