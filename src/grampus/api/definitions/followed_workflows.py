"""Completes and checks schedules that start a workflow after other workflows."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.domain.schedules.schedule import is_planned
from grampus.domain.schedules.schedule_names import schedules_of, time_zone_of
from grampus.domain.schedules.window import TickSource, tick_sources
from grampus.domain.workflow import Schedule, Workflow
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import read_tick_sources


async def with_followed_zones(
    backend: Backend, workflow: Workflow, beside: Mapping[str, Workflow] | None = None
) -> Workflow:
    """Returns the workflow with a time zone in each schedule. One with `after` but no `tz` gets
    that of the first workflow that it names; UTC if there is none. Without `per`, each of its runs
    gets the zone of the run that it follows.

    `beside`: complete workflows that are published together with it."""

    async def complete(schedule: Schedule) -> Schedule:
        if schedule.tz:
            return schedule
        tz = await _zone_of(backend, schedule.after[0], beside or {})
        return replace(schedule, tz=tz, inherits_tz=schedule.per is None)

    if all(schedule.tz for schedule in schedules_of(workflow).values()):
        return workflow
    if workflow.schedule is not None:
        return replace(workflow, schedule=await complete(workflow.schedule))
    named = {name: await complete(each) for name, each in workflow.schedules.items()}
    return replace(workflow, schedules=named)


async def with_zones_together(
    backend: Backend, workflows: Iterable[Workflow]
) -> dict[str, Workflow]:
    """Like `with_followed_zones`, for workflows that are published together. Returns them by name.
    Their order does not matter."""
    left, done = {each.name: each for each in workflows}, dict[str, Workflow]()
    sources = {
        name: {each.after[0] for each in schedules_of(workflow).values() if not each.tz}
        for name, workflow in left.items()
    }
    while left:
        ready = [name for name in left if left.keys().isdisjoint(sources[name])]
        for name in ready or sorted(left):  # The latter if they follow each other in a circle.
            done[name] = await with_followed_zones(backend, left.pop(name), done)
    return done


async def _zone_of(backend: Backend, name: str, beside: Mapping[str, Workflow]) -> str:
    if name in beside:
        return time_zone_of(beside[name])
    view = await backend.reads.query(RunQueries.workflow, name)
    return Schedule().tz if view is None else time_zone_of(view.definition)


async def find_tick_sources(
    backend: Backend, workflow: Workflow, like: str = ""
) -> list[TickSource]:
    """Returns the result of `read_tick_sources`. Most workflows need no query for it."""
    if like or any(each.after for each in schedules_of(workflow).values()):
        return await backend.reads.query(read_tick_sources, workflow, like)
    return tick_sources(workflow)


async def describe_followed(backend: Backend, workflow: Workflow) -> str:
    """Returns a line for each schedule that cannot start after a workflow that it names, because
    that workflow does not exist or has no planned ticks."""
    lines = []
    for schedule, definition in schedules_of(workflow).items():
        for name in definition.after:
            view = await backend.reads.query(RunQueries.workflow, name)
            if view is None:
                lines.append(f"{schedule} starts after {name}, and there is no such workflow yet")
            elif not any(
                is_planned(each) or each.after or each.followers
                for each in schedules_of(view.definition).values()
            ):
                advice = "give it a schedule"
                if not definition.per:
                    advice += f", or a tick by hand: grampus run start {name} --tick DATE"
                    if any(each.event for each in schedules_of(view.definition).values()):
                        advice = "to follow its events' runs, add `followers: true` to its schedule"
                lines.append(
                    f"{schedule} starts after {name}, which has no planned ticks: {advice}"
                )
    return "\n".join(lines)
