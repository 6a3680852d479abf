"""Finds the ticks that a backfill of a schedule with `after` can run."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from functools import partial

from grampus.api.backend import Backend
from grampus.api.responses import local_text
from grampus.api.schemas.runs.backfills import RepairGroup
from grampus.domain.access.visible import Visible
from grampus.domain.schedules.needs import planned_schedules
from grampus.domain.schedules.schedule import is_planned
from grampus.domain.schedules.window import tick_sources
from grampus.domain.workflow import Schedule, Workflow
from grampus.ledger.backfills.follower_inputs import read_inputs
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version

#: One query looks at this many ticks, and then lets other requests have the reader.
_CHUNK = 200
_MAX_TICKS_SHOWN = 10


def read_followed(queries: RunQueries, workflow: Workflow, name: str) -> list[Schedule]:
    """Returns the schedules whose ticks the schedule with this full name has."""
    sources = tick_sources(workflow, name, partial(newest_version, queries))
    return list(filter(is_planned, planned_schedules(sources)))


async def without_inputs(
    backend: Backend, schedule: Schedule, ticks: Sequence[int]
) -> dict[int, str]:
    """Returns the ticks that get no run, each with a workflow that hasn't succeeded for it."""

    def look(queries: RunQueries, some: Sequence[int]) -> dict[int, str]:
        inputs = {tick: read_inputs(queries, schedule, tick) for tick in some}
        return {tick: each.name for tick, each in inputs.items() if each.state == "missing"}

    found: dict[int, str] = {}
    for begin in range(0, len(ticks) if schedule.after else 0, _CHUNK):
        found |= await backend.reads.query(look, ticks[begin : begin + _CHUNK])
    return found


def describe_lacking(lacking: dict[int, str], tz: str, visible: Visible) -> list[RepairGroup]:
    by_name = defaultdict[str, list[int]](list)
    for tick, name in lacking.items():
        by_name[name if visible.has(name) else "the workflow that it follows"].append(tick)
    return [
        RepairGroup(
            action="skip",
            reason=f"{name} hasn't succeeded for these dates. Backfill it first",
            count=len(ticks),
            ticks=[local_text(tick, tz) for tick in ticks[:_MAX_TICKS_SHOWN]],
            last=local_text(ticks[-1], tz),
            steps=[],
            add=[],
        )
        for name, ticks in by_name.items()
    ]
