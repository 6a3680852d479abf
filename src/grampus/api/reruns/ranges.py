"""Plans the repair of a range of ticks, and groups the ticks that have the same plan."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

import msgspec

from grampus.api.backend import Backend
from grampus.api.reruns.dependents import Repaired
from grampus.api.reruns.edits import Edits
from grampus.api.reruns.preview import Preview, preview_repair
from grampus.api.responses import local_text
from grampus.api.schemas.runs.backfills import RepairGroup
from grampus.api.schemas.runs.reruns import RerunStepAnswer
from grampus.domain.access.visible import Visible
from grampus.domain.reruns.plan import Obstacle, Step, with_backfill_options
from grampus.ledger.backfills.repairs import Action, Repair, decide_tick
from grampus.ledger.runs.queries.queries import RunQueries

#: One query plans this many ticks, and then lets other requests have the reader.
_CHUNK = 25
#: Groups after this many steps don't list theirs.
_MAX_STEPS = 10_000
_MAX_TICKS_SHOWN = 10
_UNLISTED = "the plan is too long to list their tasks. Choose a shorter range to see them"


@dataclass
class RangePlan:
    #: The ticks by action, reason, steps, and the tasks that would remove an obstacle.
    groups: dict[tuple[Action, str, tuple[Step, ...], tuple[str, ...]], list[int]] = field(
        default_factory=dict
    )
    repaired: list[Repaired] = field(default_factory=list)
    #: What the first ticks get from datasets.
    notes: list[tuple[int, str]] = field(default_factory=list)
    #: The writers that some tick doesn't repeat, although it repeats one before them.
    later_writers: dict[str, None] = field(default_factory=dict)

    def obstacle(self, tz: str) -> str | None:
        for (action, reason, _, add), ticks in self.groups.items():
            if action == "stop":
                more = f" and {len(ticks) - 1:,} more" if ticks[1:] else ""
                why = with_backfill_options(Obstacle(reason, add).message())
                return f"can't repair {local_text(ticks[0], tz)}{more}: {why}"
        return None

    def answers(self, tz: str) -> list[RepairGroup]:
        return [
            RepairGroup(
                action=action,
                reason=reason,
                count=len(ticks),
                ticks=[local_text(tick, tz) for tick in ticks[:_MAX_TICKS_SHOWN]],
                last=local_text(ticks[-1], tz),
                steps=[RerunStepAnswer.of(step) for step in steps],
                add=list(add),
            )
            for (action, reason, steps, add), ticks in self.groups.items()
        ]


async def plan_range(
    backend: Backend, repair: Repair, ticks: Sequence[int], visible: Visible
) -> RangePlan:
    plan, edits, room = RangePlan(), Edits(backend), _MAX_STEPS
    shared: dict[frozenset[str] | None, frozenset[str] | None] = {}
    for begin in range(0, len(ticks), _CHUNK):
        some = ticks[begin : begin + _CHUNK]
        found = await backend.reads.query(_plan_ticks, repair, some, visible)
        for tick, (action, reason, source, preview) in zip(some, found, strict=True):
            steps = tuple([await edits.step_of(line) for line in preview.lines])
            add = preview.obstacle.add if preview.obstacle else ()
            if steps and (action, reason, steps, add) not in plan.groups:
                if room <= 0:
                    steps, reason = (), reason or _UNLISTED
                room -= len(steps)
            plan.groups.setdefault((action, reason, steps, add), []).append(tick)
            if action not in ("skip", "stop"):
                if len(plan.notes) < _MAX_TICKS_SHOWN:
                    plan.notes += [(tick, with_backfill_options(x)) for x in preview.versions.notes]
                plan.later_writers |= dict.fromkeys(preview.versions.later_writers)
                running = preview.running()
                plan.repaired.append(Repaired(source, tick, shared.setdefault(running, running)))
    return plan


def _plan_ticks(
    queries: RunQueries, repair: Repair, ticks: Sequence[int], visible: Visible
) -> list[tuple[Action, str, str, Preview]]:
    """Returns the action, reason, run and preview for each tick."""
    found, given = [], msgspec.json.decode(repair.params)
    for tick in ticks:
        with queries.database.transaction():
            action, reason, source, selection = decide_tick(queries.database, repair, tick)
        preview = Preview()
        if action == "repair":
            preview = preview_repair(
                queries, source, repair.schedule, repair.version, selection, given, visible
            )
        if preview.obstacle is not None:
            action, reason = "stop", with_backfill_options(preview.obstacle.text)
            reason = reason.replace(f"run {source}", "the date's run")
        # Warnings name the run, and would put each tick in a group of its own.
        preview.lines = [
            line._replace(step=Step(*line.step[:3])) if line.step.warning else line
            for line in preview.lines
        ]
        found.append((action, reason, source, preview))
    return found
