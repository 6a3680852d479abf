"""The result of planning a rerun, for graphs and dynamic runs alike."""

from __future__ import annotations

from typing import Literal, NamedTuple

#: "continue": a map or sub-workflow reuses its finished parts. "stop": a finished call would have
#: to run again, but isn't selected. "drop": the new version doesn't have it.
Action = Literal["reuse", "run", "continue", "stop", "drop"]
SELECTED = "you selected it"

REUSE_HINT = "To reuse the result anyway, pass --keep-results"
READS_CONTEXT = "reads context().params with {}"
_FROM = "--from"


class Step(NamedTuple):
    """What happens to one task of a graph, or to one recorded call."""

    name: str
    action: Action
    reason: str = ""
    #: Its index in the earlier run.
    earlier: int | None = None
    #: For the new run, if it reuses a result that it might not have produced itself.
    warning: str = ""
    #: It gets the checkpoints of the earlier task.
    resumes: bool = False
    #: Its elements, sub-runs and checkpoints no longer count.
    starts_over: bool = False
    #: The user has selected it, or a part of it.
    is_selected: bool = False
    #: It is reused or continued, but nothing of it has succeeded.
    lacks_results: bool = False


class Obstacle(NamedTuple):
    """Why a rerun can't start."""

    text: str
    #: Selecting these as well removes the obstacle.
    add: tuple[str, ...] = ()
    is_unknown_name: bool = False
    #: If `keeps_results` removes the obstacle too, the sentence that says so on the command line.
    keep_hint: str = ""

    def message(self, prefix: str = "") -> str:
        """`prefix` is the path of a sub-workflow, such as `etl/`."""
        if not self.add:
            return self.text
        names = ",".join(prefix + name for name in self.add)
        add_hint = f"To run {'them' if self.add[1:] else 'it'}, add {_FROM} {names}"
        return ". ".join(filter(None, (self.text, self.keep_hint, add_hint)))


def stale_result(task: str, use: str, run: str) -> Obstacle:
    """`use` says how the task uses the params that have changed."""
    text = (
        f"{task} {use}, which had a different value in run {run}, so its result doesn't fit the"
        " new run"
    )
    return Obstacle(text, (task,), keep_hint=REUSE_HINT)


def with_backfill_options(advice: str) -> str:
    """Rewords the planner's advice for `backfill start`, which keeps no results and whose `--from`
    takes a date. `apply` stores the result, and has the advice only as the text of a refusal."""
    return advice.replace(f". {REUSE_HINT}", "").replace(f"{_FROM} ", "--task ")


class Plan(NamedTuple):
    #: For a graph, the new version's tasks in their order, followed by the dropped ones.
    steps: tuple[Step, ...] = ()
    obstacle: Obstacle | None = None
    #: For a dynamic run, the position of the first outcome that no longer counts, or -1 for all.
    cut: int | None = None


def describe_cancelled(run: str, selected: str) -> str:
    """`selected` is the value of `--from`, or ""."""
    names = f" {_FROM} {selected}" if selected else ""
    command = f"grampus run retry {run} --latest{names}"
    return f"run {run} was cancelled. To continue it in a new run: {command}"
