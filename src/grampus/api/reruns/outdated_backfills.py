"""Shows a plan for outdated dates, and turns it into backfills if the caller may run them all."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable

import msgspec

from grampus.api.backend import Backend
from grampus.api.requests.author import author_name
from grampus.api.reruns.dependent_backfills import require_all
from grampus.api.reruns.outdated_plan import MAX_DATES, OutdatedPlan, PlannedDate, Wanted
from grampus.api.responses import local_text
from grampus.api.rights.rights import Rights
from grampus.api.schemas.runs.backfills import BackfillPreview, BackfillRequest, DateAnswer
from grampus.domain.reruns.selection import UNFINISHED
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.schedules.tick_names import describe_tick
from grampus.errors import Refused
from grampus.ids import BACKFILL_PREFIX, run_id
from grampus.ledger.backfills.commands import StartRepair
from grampus.ledger.backfills.repairs import MAY_CHANGE, NEW_RUN
from grampus.ledger.dependents.commands import DependentTick, RepairOutdated, pack_ticks
from grampus.ledger.runs.commands import COMMAND_LIMIT
from grampus.ledger.runs.story import listed
from grampus.ledger.runs.views import WorkflowView

_TOO_MANY = "too many dates are outdated for one backfill. Repair the older ones first, with --to"


def check_plan(plan: OutdatedPlan, rights: Rights, wanted: Wanted) -> str | None:
    """Returns why it can't start, or None. Raises Forbidden."""
    workflows = {workflow_of(schedule) for schedule, _ in plan.dates}
    advice = "Ask an admin, or leave out --dependents"
    if not wanted.dependents:
        advice = "Ask an admin, or keep these dates as they are with --accept"
    require_all(workflows, rights, f"this involves a workflow that you may not see. {advice}")
    return _TOO_MANY if len(plan.dates) > MAX_DATES else None


def describe_plan(
    plan: OutdatedPlan, view: WorkflowView, new: Iterable[PlannedDate], rights: Rights, now: int
) -> BackfillPreview:
    """`new` are the followers without a run that the plan leaves out."""

    def answer(each: PlannedDate) -> DateAnswer:
        return DateAnswer(
            schedule=each.schedule,
            tick=local_text(each.tick, plan.schedules[each.schedule].tz),
            cause=each.cause,
            tasks=sorted(each.tasks),
        )

    dates = [each for each in plan.dates.values() if not each.is_expected][:MAX_DATES]
    ends = sorted(dates, key=lambda each: each.tick)
    first, last = [answer(ends[at]).tick if ends else local_text(now, "UTC") for at in (0, -1)]
    notes = [
        f"Grampus can't tell whether {count:,} of the oldest dates of {name}"
        f" {'is' if count == 1 else 'are'} outdated, because the records from before the upgrade"
        " are incomplete. To rerun such dates, use --only all with --from and --to."
        for name, count in plan.unknown.items()
        if rights.visible.has(name)
    ]
    expected = Counter(each.schedule for each in plan.dates.values() if each.is_expected)
    if expected:
        counts = listed([f"{count:,} of {name}" for name, count in expected.items()])
        notes.append(f"More dates follow if this changes what they read: up to {counts}.")
    zones = {workflow_of(name): facts.tz for name, facts in plan.schedules.items()}
    return BackfillPreview(
        workflow=view.name,
        version=view.version,
        ticks=len(dates),
        runs=len(dates),
        first=first,
        last=last,
        dates=list(map(answer, dates)),
        without_run=[
            answer(each) for each in new if rights.visible.has(workflow_of(each.schedule))
        ],
        notes=notes,
        circle=[
            describe_tick(name, tick, zones.get(name, "UTC"))
            if rights.visible.has(name)
            else "another workflow"
            for name, tick in plan.circle
        ],
    )


def make_repair(
    backend: Backend, plan: OutdatedPlan, wanted: Wanted, body: BackfillRequest, id: str
) -> RepairOutdated:
    """Each schedule gets a backfill. The first one has `id`, and is the cause of the others."""
    groups = defaultdict[str, list[PlannedDate]](list)
    for each in plan.dates.values():
        groups[each.schedule].append(each)
    names = sorted(groups, key=lambda name: not wanted.covers((name, wanted.first)))
    ids = {name: BACKFILL_PREFIX + run_id(backend.entropy(8)) for name in names} | {names[0]: id}
    starts, ticks = [], []
    now = backend.clock.now()  # Clients find the backfills of one repair by their time.
    for name in names:
        dates = groups[name]
        start = StartRepair(
            at=now,
            backfill=ids[name],
            schedule=name,
            workflow=workflow_of(name),
            version=plan.schedules[name].version,
            params=b"{}",
            selected="outdated",
            first=dates[0].tick,
            last=dates[-1].tick,
            ticks=len(dates),
            max_parallel=body.max_parallel if wanted.covers((name, wanted.first)) else 1,
            max_failed=body.max_failed,
            by=author_name(),
            tasks=UNFINISHED,
            without_run=body.without_run,
            dependents=len(names) > 1,
        )
        starts.append(start)
        ticks.append([_listed(each, ids) for each in dates])
    command = RepairOutdated(now, tuple(starts), pack_ticks(ticks))
    if len(msgspec.msgpack.encode(command)) > COMMAND_LIMIT - 4_096:
        raise Refused(_TOO_MANY)
    return command


def _listed(date: PlannedDate, ids: dict[str, str]) -> DependentTick:
    needs = tuple(
        (MAY_CHANGE + ids[name] if (name, tick) in date.writers else ids[name], tick)
        for name, tick in sorted(date.needs)
    )
    return DependentTick(
        date.tick, "", NEW_RUN if date.is_new else ",".join(sorted(date.tasks)), needs
    )
