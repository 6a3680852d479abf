"""Shows what a repair would do, and how far it has come."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from msgspec.structs import replace

from grampus.api.reruns.dataset_notes import backfill_notes, find_written
from grampus.api.reruns.dependent_backfills import require_all
from grampus.api.reruns.dependents import followers_without_run
from grampus.api.reruns.latest_readers import describe_latest_readers
from grampus.api.responses import local_text
from grampus.api.rights.rights import Rights
from grampus.api.schemas.runs.backfills import BackfillPreview, DateAnswer
from grampus.domain.access.visible import Visible
from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.backfills.repair_commands import Scope
from grampus.ledger.backfills.repairs import find_source
from grampus.ledger.date_states.causes import Causes
from grampus.ledger.date_states.pipeline import read_pipeline
from grampus.ledger.date_states.states import DateStates, read_states
from grampus.ledger.links.unknown_dates import count_unknown
from grampus.ledger.repairs.appending import Appending
from grampus.ledger.repairs.plan import Plan, plan_repair
from grampus.ledger.repairs.tasks import choose_tasks, first_tasks
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.story import listed
from grampus.ledger.runs.views import WorkflowView

#: How many dates a preview lists, and for how many it checks which results can be reused.
MAX_DATES, _MAX_CHECKED = 15_000, 200


class Proposal(NamedTuple):
    #: With the workflows that the caller may run.
    scope: Scope
    #: Those of the dates that are certain to run, in order.
    ticks: list[int]
    answer: BackfillPreview


def with_rights(queries: RunQueries, scope: Scope, rights: Rights, inputs: Iterable[str]) -> Scope:
    """Adds the workflows that the repair may run, as far as the caller may: its pipeline, and
    those of its `inputs`. That also bounds what it finds later."""
    name = workflow_of(scope.name)
    pipeline = read_pipeline(queries, name) if scope.dependents else {name}
    possible = read_pipeline(queries, *others) if (others := set(inputs) - pipeline) else set()
    allowed = {each for each in pipeline | possible if rights.caller.may(rights.role, each)}
    return replace(scope, pipeline=tuple(sorted(pipeline)), allowed=tuple(sorted(allowed)))


def require_rights(workflows: Iterable[str], scope: Scope, rights: Rights) -> None:
    """Raises Forbidden unless the caller may run them all."""
    advice = "Ask an admin, or leave out --dependents"
    if not scope.dependents:
        advice = "Ask an admin, or keep these dates as they are with --accept"
    require_all(workflows, rights, f"this involves a workflow that you may not see. {advice}")


def propose_repair(
    queries: RunQueries, view: WorkflowView, scope: Scope, rights: Rights, now: int
) -> Proposal:
    """Raises Forbidden."""
    with queries.database.transaction():
        states = read_states(queries, now)
        scope = with_rights(queries, scope, rights, ())
        plan = plan_repair(queries, states, scope, {})
        scope = with_rights(queries, scope, rights, _workflows(plan.dates))
        certain = plan.certain
        new = _new_followers(queries, plan, scope, certain) if scope.dependents else {}
        asked = list(new) if scope.asks_followers else []
        require_rights(_workflows([*certain, *asked]), scope, rights)
        causes = Causes(queries, states, rights.visible)
        dates = _describe(queries, states, causes, certain[:MAX_DATES])
        followers = [
            date_answer(causes, date, f"follows {followed}")
            for date, followed in sorted(new.items())
            if rights.visible.has(workflow_of(date[0])) and rights.visible.has(followed)
        ]
        running = sorted([*certain, *asked], key=lambda date: date[1])
        first, last = (
            date_answer(causes, running[at], "").tick if running else local_text(now, "UTC")
            for at in (0, -1)
        )
        answer = BackfillPreview(
            workflow=view.name,
            version=view.version,
            ticks=len(running),
            runs=len(running),
            first=first,
            last=last,
            dates=dates + followers if asked else dates,
            without_run=[] if asked else followers,
            notes=_notes(queries, plan, scope, rights.visible),
            question=_question(queries, plan, scope, causes, rights.visible),
        )
    return Proposal(scope, [tick for _, tick in running], answer)


def date_answer(causes: Causes, date: Date, cause: str, tasks: Iterable[str] = ()) -> DateAnswer:
    tick = local_text(date[1], causes.zone_of(date[0]))
    return DateAnswer(schedule=date[0], tick=tick, cause=cause, tasks=sorted(tasks))


def _workflows(dates: Iterable[Date]) -> set[str]:
    return {workflow_of(schedule) for schedule, _ in dates}


def _new_followers(
    queries: RunQueries, plan: Plan, scope: Scope, certain: list[Date]
) -> dict[Date, str]:
    """Returns the dates that follow these but aren't due, each with what it follows."""
    found, todo = dict[Date, str](), certain[:MAX_DATES]
    for schedule, tick in todo:
        for date in followers_without_run(queries, workflow_of(schedule), tick):
            if date not in plan.dates and date not in found and len(found) < MAX_DATES:
                found[date] = workflow_of(schedule)
                todo.append(date)
    return found


def _describe(
    queries: RunQueries, states: DateStates, causes: Causes, dates: list[Date]
) -> list[DateAnswer]:
    answers: list[DateAnswer] = []
    views = {name: queries.workflow(name, None) for name in _workflows(dates)}
    for date in dates:
        state, view = states.dates[date], views[workflow_of(date[0])]
        assert view is not None  # A deleted workflow has no dates.
        tasks: Iterable[str] = ()
        links = [*state.stale, *(link for link, _ in causes.passed_on(date))]
        source = find_source(queries.database, *date) or ""
        if len(answers) < _MAX_CHECKED:
            selection = choose_tasks(queries, view, state._replace(stale=links), source)
            tasks = selection.names if selection else ()
        elif source and state.due is None:
            tasks = first_tasks(view.definition, links) or ()
        answers.append(date_answer(causes, date, causes.describe(date), tasks))
    return answers


def _question(
    queries: RunQueries, plan: Plan, scope: Scope, causes: Causes, visible: Visible
) -> str | None:
    appending, found = Appending(queries), defaultdict[str, list[Date]](list)
    for date, state in plan.dates.items():
        if workflow_of(date[0]) in scope.allowed and not state.is_on_its_way:
            if name := appending.behind(date, has_succeeded=state.due is None):
                found[name].append(date)
    if not found:
        return None
    name, dates = min(found.items())
    more = f" and {len(dates) - 1:,} more" if dates[1:] else ""
    others = f", and likewise for {len(found) - 1:,} more" if len(found) > 1 else ""
    return (
        f"This may run {causes.name_date(dates[0])}{more} on top of the newest version of dataset"
        f" {name}{others}. That dataset has no partitions and isn't replaced, so rows can end up"
        " there twice, or out of order."
    )


def _notes(queries: RunQueries, plan: Plan, scope: Scope, visible: Visible) -> list[str]:
    name, certain = workflow_of(scope.name), set(plan.certain)
    notes = [
        f"Grampus can't tell whether {count:,} of the oldest dates of {each}"
        f" {'is' if count == 1 else 'are'} outdated, because the records from before the upgrade"
        " are incomplete. To rerun such dates, use --only all with --from and --to."
        for each, count in count_unknown(
            queries, name, scope.first, scope.last, scope.dependents
        ).items()
        if visible.has(each)
    ]
    possible = Counter(
        date[0]
        for date, state in plan.dates.items()
        if date not in certain and state.due is None and visible.has(workflow_of(date[0]))
    )
    if may := [f"{n:,} of {x}" for x, n in possible.items() if workflow_of(x) in scope.allowed]:
        notes.append(f"More dates follow if this changes what they read: up to {listed(may)}.")
    if may_not := [each for each in possible if workflow_of(each) not in scope.allowed]:
        notes.append(f"This may outdate dates of {listed(may_not)}, which you may not run.")
    workflows = {name, *_workflows(certain)}
    definitions = filter(None, (newest_version(queries, each) for each in sorted(workflows)))
    written = find_written(queries, [x for each in definitions for x in each.tasks], visible)
    ticks = [tick for schedule, tick in certain if workflow_of(schedule) == name]
    notes += backfill_notes(queries, name, ticks, written) if certain else []
    return notes + describe_latest_readers(queries, workflows, visible)
