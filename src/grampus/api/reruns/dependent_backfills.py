"""Shows dependents to a caller, and turns them into backfills if the caller may rerun them all."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence

from grampus.api.backend import Backend
from grampus.api.requests.author import author_name
from grampus.api.reruns.dependents import MAX_DEPENDENTS, Dependent, dependents_of_run
from grampus.api.reruns.preview import Preview
from grampus.api.rights.rights import Rights
from grampus.api.schemas.base import time_text
from grampus.api.schemas.runs.reruns import DependentRun
from grampus.domain.reruns.selection import UNFINISHED
from grampus.domain.schedules.outdated import without_deadlocks
from grampus.errors import Forbidden, Refused
from grampus.ids import BACKFILL_PREFIX, run_id
from grampus.ledger.backfills.commands import StartRepair
from grampus.ledger.backfills.repairs import NEW_RUN
from grampus.ledger.dependents.commands import Cause, DependentTick, WithDependents

_MAX_FAILED = 10


def describe_dependents(found: Sequence[Dependent], rights: Rights) -> list[DependentRun]:
    has = rights.visible.has
    return [
        DependentRun(
            run=each.run,
            workflow=each.workflow,
            tick=time_text(each.tick),
            tasks=sorted(each.tasks),
            reason=_reason(each, each.upstream if has(each.upstream) else "another workflow"),
        )
        for each in found[:MAX_DEPENDENTS]
        if has(each.workflow)
    ]


def split_new(
    found: Sequence[Dependent], without_run: str = "stop"
) -> tuple[list[Dependent], list[Dependent]]:
    """Returns the dependents that run, and the followers without a run that don't."""
    if without_run == "run":
        return list(found), []
    kept, left_out = [], set[tuple[str, int]]()
    for each in found:  # Each comes after something that it needs.
        if each.is_new or each.needs <= left_out:
            left_out.add((each.schedule, each.tick))
        else:
            kept.append(each)
    return kept, [each for each in found if each.is_new]


def _reason(dependent: Dependent, upstream: str) -> str:
    if dependent.is_started:
        return f"{upstream} started it, and the repair may do so again"
    if dependent.is_new:
        return f"it follows {upstream}, and has no run"
    return f"it depends on {upstream}"


def require_all(workflows: Iterable[str], rights: Rights, if_hidden: str) -> None:
    """Raises Forbidden unless the caller may rerun them all. A hidden one isn't named."""
    names = sorted(workflows)
    if not all(map(rights.visible.has, names)):
        raise Forbidden(if_hidden)
    for name in names:
        rights.require(name, why="this reruns other workflows too")


def check_dependents(found: Sequence[Dependent], rights: Rights) -> str | None:
    """Returns why they can't be rerun, or None. Raises Forbidden."""
    hidden = "a workflow that you may not see depends on this one. Ask an admin, or leave out"
    require_all({each.workflow for each in found}, rights, f"{hidden} --dependents")
    if len(found) > MAX_DEPENDENTS:
        return (
            f"more than {MAX_DEPENDENTS:,} runs depend on this repair. Leave out --dependents, and"
            " then run `grampus backfill start` with --only outdated --dependents"
        )
    by_tick: dict[tuple[str, int], str] = {}
    for each in found:
        obstacle, other = each.obstacle, by_tick.setdefault((each.schedule, each.tick), each.run)
        if other != each.run:
            obstacle = f"run {other} has the same tick, and a backfill has one run for each tick"
        if obstacle:
            return (
                f"can't rerun the dependent run {each.run} of {each.workflow}: {obstacle}."
                " Leave out --dependents, and rerun it separately"
            )
    return None


async def with_dependents_of_run(
    backend: Backend, rights: Rights, command: Cause, source: str, preview: Preview
) -> WithDependents:
    found = await backend.reads.query(dependents_of_run, source, preview.running(), rights.visible)
    return with_dependents(backend, rights, command, split_new(found)[0])


def with_dependents(
    backend: Backend, rights: Rights, command: Cause, found: Sequence[Dependent]
) -> WithDependents:
    """Raises Forbidden and Refused."""
    if obstacle := check_dependents(found, rights):
        raise Refused(obstacle)
    groups = defaultdict[str, list[Dependent]](list)
    for each in found:
        groups[each.schedule].append(each)
    ids = {"": ""} | {name: BACKFILL_PREFIX + run_id(backend.entropy(8)) for name in groups}
    backfills = []
    ordered = without_deadlocks({(each.schedule, each.tick): each.needs for each in found})
    for schedule, runs in groups.items():
        runs.sort(key=lambda each: each.tick)
        start = StartRepair(
            at=command.at,
            backfill=ids[schedule],
            schedule=schedule,
            workflow=runs[0].workflow,
            version=runs[0].version,
            params=b"{}",
            selected="all",
            first=runs[0].tick,
            last=runs[-1].tick,
            ticks=len(runs),
            max_parallel=1,  # Nobody has said that its dates are independent of each other.
            max_failed=command.max_failed if isinstance(command, StartRepair) else _MAX_FAILED,
            by=author_name(),
            tasks=",".join(sorted({task for each in runs for task in each.tasks})) or UNFINISHED,
            dependents=True,
        )
        ticks = tuple(
            DependentTick(
                each.tick,
                each.run,
                _tasks_of(each),
                tuple(
                    (ids[name], tick)
                    for name, tick in sorted(each.needs)
                    if not name or (name, tick) in ordered[schedule, each.tick]
                ),
                each.is_started,
            )
            for each in runs
        )
        backfills.append((start, ticks))
    return WithDependents(command.at, command, tuple(backfills))


def _tasks_of(dependent: Dependent) -> str:
    if dependent.is_new:
        return NEW_RUN
    return ",".join(sorted(dependent.tasks)) if dependent.run else ""
