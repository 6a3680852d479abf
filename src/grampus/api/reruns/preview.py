"""Plans a rerun together with its sub-runs, without starting anything."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import msgspec

from grampus.api.backend import Backend
from grampus.api.reruns.dataset_notes import VersionNotes
from grampus.domain.access.visible import Visible
from grampus.domain.flow.elements import element_name, task_index
from grampus.domain.reruns.plan import Obstacle, Step
from grampus.domain.reruns.selection import Selection
from grampus.domain.run import FINAL_RUN, RunState
from grampus.domain.workflow import Task, Workflow
from grampus.errors import NotFound, Refused
from grampus.ledger.backfills.repair_params import repair_params
from grampus.ledger.runs.apply.reruns.drafts import with_drafts
from grampus.ledger.runs.apply.reruns.offers import inherited_offers
from grampus.ledger.runs.apply.reruns.planning import Rerun, ordering_of, plan_rerun
from grampus.ledger.runs.apply.rows.rerun_rows import read_children
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_rows import trial_of
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.graph_cache import make_graph
from grampus.ledger.runs.later_runs import describe_later_run, find_later_run, why_superseded
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.replacements import newest_repair

#: Further sub-runs are only planned when they start.
_MAX_SUB_RUNS = 200
#: Stands for the ID of a trial that hasn't started.
_NEW_TRIAL = "(trial)"


class Line(NamedTuple):
    """A step whose name is the path from the top run."""

    step: Step
    #: For reused results: its task and its bundle, each in the earlier and the new version.
    tasks: tuple[Task, Task] | None = None
    bundles: tuple[str | None, str | None] = (None, None)


@dataclass
class Preview:
    lines: list[Line] = field(default_factory=list)
    #: The first one, with paths from the top run.
    obstacle: Obstacle | None = None
    sub_runs: int = 0
    is_dynamic: bool = False
    #: The tasks that may run, those of sub-runs included.
    repeated: list[Task] = field(default_factory=list)
    versions: VersionNotes = field(default_factory=VersionNotes)

    def running(self) -> frozenset[str] | None:
        """Returns the tasks that run again, or None if that isn't known."""
        if not self.lines or self.is_dynamic:
            return None
        return frozenset(line.step.name for line in self.lines if line.step.action != "reuse")


class _Scope(NamedTuple):
    """What stays the same for a run and all its sub-runs."""

    queries: RunQueries
    visible: Visible
    drafts: dict[str, Graph]

    def graph(self, workflow: str, version: int) -> Graph | None:
        return self.drafts.get(workflow) or self.queries.graph(workflow, version)


def preview_rerun(
    queries: RunQueries,
    source: str,
    version: int,
    selection: Selection,
    params: dict[str, Any] | None,
    visible: Visible,
    drafts: Sequence[Workflow] = (),
) -> Preview:
    """Plans a new run with `params`, or a new round of the same run if they are None. `drafts` are
    unpublished definitions, which stand in for the versions of their workflows."""
    preview, db = Preview(), queries.database
    scope = _Scope(queries, visible, {each.name: make_graph(each) for each in drafts})
    with db.transaction():
        row = db.one("SELECT workflow, version, state FROM run WHERE id = ?", (source,))
        before, graph = row and queries.graph(row[0], row[1]), row and scope.graph(row[0], version)
        if before is None or graph is None:
            return Preview(obstacle=Obstacle(f"there is no run {source}", is_unknown_name=True))
        if (
            selection.unfinished
            and not drafts
            and (text := why_replaced(queries, source, selection))
        ):
            return Preview(obstacle=Obstacle(text))
        encoded = None if params is None else msgspec.json.encode(params)
        rerun = Rerun(source, before, graph, selection, encoded, in_place=params is None)
        _add(preview, scope, rerun, version, "")
    preview.is_dynamic = graph.is_dynamic
    is_idle = all(line.step.action in ("reuse", "drop") for line in preview.lines)
    if row[2] == "SUCCEEDED" and not selection.names and (is_idle or graph.is_dynamic):
        preview.obstacle = Obstacle(
            f"run {source} succeeded. Select what to rerun with --from TASK"
        )
    return preview


def why_replaced(queries: RunQueries, run: str, selection: Selection) -> str:
    """Returns why a run that has been repaired can't be continued, or "". It would repeat the
    repair's work, and go back to the results that the repair has replaced."""
    if (repair := newest_repair(queries.database, run)) is None:
        return ""
    id, state = repair
    text = f"run {run} has already been continued in run {id}"
    if state not in FINAL_RUN:
        return f"{text}. To follow it: grampus run wait {id}"
    if state == RunState.SUCCEEDED and not selection.names:
        return f"{text}, which succeeded. To see it: grampus run show {id}"
    names = f" --from {','.join(selection.names)}" if selection.names else ""
    return f"{text}. To continue from there: grampus run retry {id} --latest{names}"


def warn_of_later_run(queries: RunQueries, run: str) -> list[str]:
    """Returns the warning that a retry of the run gets, if any. Raises Refused if it can't run."""
    inputs = queries.run_inputs(run)
    graph = inputs and queries.graph(*inputs[:2])
    if graph and (why := why_superseded(queries.database, run, graph)):
        raise Refused(why)
    text = describe_later_run(queries.database, run)
    return [text] if text else []


def read_later_run(queries: RunQueries, run: str) -> str:
    """Returns the run that `warn_of_later_run` names, or ""."""
    return find_later_run(queries.database, run)[0]


def preview_repair(
    queries: RunQueries,
    source: str,
    schedule: str,
    version: int,
    selection: Selection,
    given: dict[str, Any],
    visible: Visible,
) -> Preview:
    """Plans the run that a backfill would make from `source`."""
    try:
        params = repair_params(queries, source, schedule, version, given)
    except ValueError as error:
        return Preview(obstacle=Obstacle(str(error)))
    return preview_rerun(queries, source, version, selection, params, visible)


async def check_plan(
    backend: Backend,
    source: str,
    version: int,
    selection: Selection,
    params: dict[str, Any] | None,
    visible: Visible,
) -> Preview:
    """Raises Refused or NotFound before anything starts, also for an obstacle in a sub-run."""
    plan = await backend.reads.query(preview_rerun, source, version, selection, params, visible)
    if (obstacle := plan.obstacle) is not None:
        raise (NotFound if obstacle.is_unknown_name else Refused)(obstacle.message())
    return plan


def _add(preview: Preview, scope: _Scope, rerun: Rerun, version: int, path: str) -> None:
    queries, db, graph = scope.queries, scope.queries.database, rerun.graph
    stays = path or rerun.in_place
    outer = line_of(db, rerun.source, above=True) if stays else trial_of(db, rerun.source)
    rerun = with_drafts(db, scope.graph, rerun, _NEW_TRIAL if scope.drafts else outer)
    plan = plan_rerun(db, scope.graph, rerun)
    if plan.obstacle is None and (ordering := ordering_of(db, scope.graph, rerun)):
        preview.versions.add(queries, rerun, ordering, plan, path)
    if plan.obstacle is not None and preview.obstacle is None:
        preview.obstacle = plan.obstacle._replace(add=tuple(path + x for x in plan.obstacle.add))
    bundles = rerun.before.workflow.bundle, graph.workflow.bundle
    for step in plan.steps:
        index = graph.index.get(step.name.partition(".")[0])
        is_kept = step.action in ("reuse", "continue") and not step.lacks_results
        tasks = _both_tasks(rerun, step, index) if index is not None and is_kept else None
        is_repeated = rerun.repeated & {step.name, step.name.partition(".")[0]}
        reason = "the run's drafts are replaced" if is_repeated else step.reason
        shown = step._replace(name=path + step.name, reason=reason)
        preview.lines.append(Line(shown, tasks, bundles))
        if index is not None and step.action in ("run", "continue"):
            preview.repeated.append(graph.tasks[index])
        if step.action != "continue" or step.earlier is None:
            continue
        for earlier, child in read_children(db, rerun.source, step.earlier).items():
            is_whole = step.earlier == task_index(step.earlier)
            label = element_name(step.name, earlier) if is_whole else step.name
            inside = rerun.selection.inside(label)
            row = db.one("SELECT workflow, version, state FROM run WHERE id = ?", (child,))
            if inside is None or row is None or not scope.visible.has(row[0]):
                continue
            if (row[2] == "SUCCEEDED" and not inside.names) or preview.sub_runs == _MAX_SUB_RUNS:
                continue
            in_place = rerun.in_place and not inside.names
            new_version = row[1] if in_place else _callee_version(queries, graph, version, row[0])
            before, new = queries.graph(row[0], row[1]), scope.graph(row[0], new_version)
            if before is not None and new is not None:
                preview.sub_runs += 1
                sub_run = Rerun(child, before, new, inside, in_place=in_place)
                _add(preview, scope, sub_run, new_version, f"{path}{label}/")
    if graph.is_dynamic and plan.obstacle is None:
        preview.repeated += graph.tasks  # Nobody knows which calls the function will make.
        for offer in inherited_offers(db, rerun):
            if offer.action == "reuse":
                step = Step(path + offer.name, "reuse", f"from run {offer.source}")
                preview.lines.append(Line(step))


def _both_tasks(rerun: Rerun, step: Step, index: int) -> tuple[Task, Task]:
    task = rerun.graph.tasks[index]
    return task if step.earlier is None else rerun.before.tasks[task_index(step.earlier)], task


def _callee_version(queries: RunQueries, caller: Graph, version: int, callee: str) -> int:
    found: int | None = queries.database.value(
        "SELECT coalesce((SELECT callee_version FROM version_callee WHERE workflow = ?"
        " AND version = ? AND callee = w.name), w.version) FROM workflow w WHERE w.name = ?",
        (caller.workflow.name, version, callee),
    )
    return found or 0
