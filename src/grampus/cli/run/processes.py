"""Shows which steps of a run shared a process, and when sharing would have saved time."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from grampus.cli.output import escape, short_duration

if TYPE_CHECKING:
    from grampus.sdk.answers import Attempt, TaskRun
    from grampus.sdk.answers.tasks import ProcessUse

#: How many earlier steps a line names, and the least start-up time that deserves advice, in ms.
_SHOWN_STEPS, _MIN_ADVISED_MS = 3, 2_000


def print_processes(tasks: Sequence[TaskRun], why_unshared: str) -> None:
    """Not a table, which would cut the reasons to the width of the terminal."""
    attempts = [each for task in tasks for each in task.attempts[-1:] if each.process is not None]
    moves = _explain_moves(attempts)
    lines = [
        f"{attempt.task} {text}"
        for at, attempt in enumerate(attempts)
        if attempt.process is not None and (text := _describe(attempt.process, moves.get(at, "")))
    ]
    lines += [f"{task.name}: {line}" for task in tasks for line in task.sharing]
    if why_unshared:
        lines.append(f"`reuse: run` is off for this workflow: {why_unshared}")
    elif advice := _advise(tasks):
        lines.append(advice)
    if lines:
        print()
        print("\n".join(map(escape, lines)))


def _explain_moves(attempts: Sequence[Attempt]) -> dict[int, str]:
    """Returns a reason for the first attempt on each further worker, by its position. The worker
    gives none, because it knows only its own steps."""
    firsts: dict[str, int] = {}
    for at in sorted(range(len(attempts)), key=lambda at: attempts[at].started):
        if (process := attempts[at].process) is not None and not process.why_new:
            firsts.setdefault(attempts[at].worker, at)
    return {at: f"it ran on another worker, {worker}" for worker, at in list(firsts.items())[1:]}


def _describe(process: ProcessUse, why_moved: str) -> str:
    parts = []
    if shown := process.earlier[-_SHOWN_STEPS:]:
        hidden = process.count - len(shown)
        more = f" and {hidden:,} before them" if hidden else ""
        parts.append(f"ran in the process of {', '.join(shown)}{more}")
    if process.why_new:
        parts.append(f"had a new process: {process.why_new}")
    elif why_moved and not shown:
        parts.append(f"had a new process: {why_moved}")
    if process.why_ended:
        parts.append(f"ended its process: {process.why_ended}")
    return "; ".join(parts)


def _advise(tasks: Sequence[TaskRun]) -> str:
    """Names `reuse: run` if steps that follow each other spent most of the run on imports."""
    last = [(task, task.attempts[-1]) for task in tasks if task.attempts]
    startups = {
        task.name: attempt.startup
        for task, attempt in last
        if attempt.startup and attempt.process is None and not (task.operator or attempt.cache)
    }
    worked = sum(
        (attempt.ended - (attempt.running or attempt.started)).total_seconds() * 1000
        for _, attempt in last
        if attempt.ended is not None
    )
    total = sum(startups.values())
    repeats = len(startups) > 1 and any(task.after for task in tasks if task.name in startups)
    if not repeats or total < max(_MIN_ADVISED_MS, worked / 2):
        return ""
    return (
        f"Its steps spent {short_duration(total)} on imports, which is most of their time. To"
        ' import once per run, use @workflow(reuse="run"), or `reuse: run` in YAML or grampus.yaml'
    )
