"""Plans the rerun of a dynamic run, whose new calls are only known once its function runs.

The plan offers recorded calls for reuse. Each new call takes the first unused offer with the same
task and arguments.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from grampus.domain.flow.calls import DRIVER, NOW, TIMER
from grampus.domain.reruns.plan import READS_CONTEXT, SELECTED, Obstacle, Plan, Step, stale_result
from grampus.domain.reruns.selection import Selection
from grampus.domain.run import TaskState
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.workflow import StartWorkflow, Task

#: Advice names a task instead of more calls than this.
_MAX_CALLS_NAMED = 8


class RecordedCall(NamedTuple):
    #: Such as `load.0`, or `now()`.
    name: str
    task: str
    element: int | None
    state: str
    #: How many outcomes the function had received, and the position of this call's own.
    made_after: int
    end_order: int
    #: Its result is no longer stored.
    is_gone: bool
    has_checkpoints: bool = False


class EarlierHistory(NamedTuple):
    run: str
    calls: Sequence[RecordedCall]
    #: The position of the outcome at which the run failed or was cancelled.
    failed_at: int | None
    #: The run continues itself, so its function replays all outcomes before the cut.
    in_place: bool = False


def plan_dynamic(earlier: EarlierHistory, tasks: Sequence[Task], selection: Selection) -> Plan:
    """Returns one step for each recorded call. `tasks` belong to the new version."""
    heads, driver = set(selection.heads()), tasks[DRIVER].name
    workflows = {task.name for task in tasks if isinstance(task.action, StartWorkflow)}
    with_checkpoints = {task.name for task in tasks if task.checkpoints}
    names = {task.name for task in tasks}
    recorded = ((call.name, call.task) for call in earlier.calls if call.element is not None)
    known = ({driver} if earlier.in_place else names).union(*recorded)
    for name in selection.names:
        head, slash, _ = name.partition("/")
        if head not in known or (slash and head.partition(".")[0] not in workflows):
            what = "call" if earlier.in_place else "task or recorded call"
            text = f"has no {what} {name}{did_you_mean(name, sorted(known & names))}"
            return Plan(obstacle=Obstacle(text, is_unknown_name=True))
    selected = [call for call in earlier.calls if call.name in heads or call.task in heads]
    cuts = [(call.end_order, f"it was made after {call.name} ended") for call in selected]
    if earlier.failed_at is not None:
        cuts.append((earlier.failed_at, "it was made after the run had failed or was cancelled"))
    if driver in heads:
        cuts.append((-1, "the workflow starts over"))
    cut, downstream = min(cuts, default=(len(earlier.calls) + 1, ""))
    # A timer that ran out may be the reason why a call was cancelled. Both get another chance.
    cancelled = _during_cancelled(earlier.calls, cut)

    def step_of(call: RecordedCall) -> Step:
        is_selected = call.name in heads or call.task in heads
        step = Step(call.name, "run", earlier=call.element, is_selected=is_selected)
        if selection.has_all_of(call.name):
            return step._replace(reason=SELECTED)
        if call.made_after > cut and not is_selected:
            return step._replace(reason=downstream)
        if earlier.in_place and call.end_order < cut:
            stays = "" if call.state == TaskState.SUCCEEDED else f"it stays {call.state}"
            return step._replace(action="reuse", reason=stays)
        if call.task == TIMER and (call.end_order in cancelled or call.end_order >= cut):
            return step._replace(reason="it may limit a call that runs again")
        is_handled = call.state in (TaskState.FAILED, TaskState.TIMED_OUT) and call.end_order < cut
        if is_selected or not (call.state == TaskState.SUCCEEDED or is_handled):
            reason = "you selected a part of it" if is_selected else f"it was {call.state}"
            if call.has_checkpoints and call.task in with_checkpoints:
                reason = f"{reason}; it resumes from its checkpoints"
                return step._replace(reason=reason, resumes=True)
            continues = call.task in workflows and call.made_after <= cut
            return step._replace(action="continue" if continues else "run", reason=reason)
        if call.task not in names and call.task not in (NOW, TIMER):
            return step._replace(action="drop", reason="the new version doesn't have this task")
        reason = "it failed, and the function handled that" if is_handled else ""
        return step._replace(action="reuse", reason=reason)

    steps = tuple(map(step_of, earlier.calls))
    obstacle = (None if heads else _cleanup(earlier, driver)) or _expired_result(earlier, steps)
    return Plan(steps, obstacle, cut if cuts else None)


def find_stale_call(
    plan: Plan, run: str, readers: Collection[str], changed: Sequence[str]
) -> Obstacle | None:
    """`readers` are the tasks that have read `context().params`, in which `changed` differ now."""
    reused = (step.name.partition(".")[0] for step in plan.steps if step.action == "reuse")
    if (name := next((each for each in reused if each in readers), None)) is None:
        return None
    return stale_result(name, READS_CONTEXT.format(", ".join(changed)), run)


def _during_cancelled(calls: Sequence[RecordedCall], cut: int) -> set[int]:
    """Returns the positions before the cut at which a call was open that got cancelled later."""
    spans = sorted(
        (call.made_after, min(call.end_order, cut))
        for call in calls
        if call.state == TaskState.CANCELLED and call.element is not None
    )
    positions, reached = set[int](), 0
    for start, end in spans:
        positions.update(range(max(start, reached), end))
        reached = max(reached, end)
    return positions


def _expired_result(earlier: EarlierHistory, steps: Sequence[Step]) -> Obstacle | None:
    pairs = zip(earlier.calls, steps, strict=True)
    if not (gone := [call for call, step in pairs if call.is_gone and step.action == "reuse"]):
        return None
    text = f"the result of {gone[0].name} in run {earlier.run} is no longer stored"
    first_end = min(call.end_order for call in gone)
    earliest = [call for call in gone if call.made_after <= first_end]
    names = (call.task if len(earliest) > _MAX_CALLS_NAMED else call.name for call in earliest)
    return Obstacle(text, tuple(dict.fromkeys(names)))


def _cleanup(earlier: EarlierHistory, driver: str) -> Obstacle | None:
    """After a `finally`, only the user knows where it is safe to resume."""
    if (cut := earlier.failed_at) is None:
        return None
    calls = [call for call in earlier.calls if call.element is not None]
    if not (later := [call for call in calls if call.made_after > cut]):
        return None
    failed = (c for c in calls if c.end_order >= cut and c.state != TaskState.SUCCEEDED)
    first = next(failed, later[0]).name
    text = (
        f"run {earlier.run} called {later[0].name} after its failure, which may have undone"
        f" earlier work. You can resume at {first} or at an earlier call, or start over at {driver}"
    )
    return Obstacle(text, (first,))
