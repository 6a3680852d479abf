"""Shows which steps of a run shared a process, and why others didn't."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from grampus.cli.output import escape

if TYPE_CHECKING:
    from grampus.sdk.answers import Attempt, TaskRun
    from grampus.sdk.answers.tasks import ProcessUse

#: How many earlier steps a line names.
_SHOWN_STEPS = 3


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
