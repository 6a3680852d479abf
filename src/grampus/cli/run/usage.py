"""Describes what the attempts of a run have used. The web console has the same wording."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from grampus.cli.output import print_table
from grampus.domain.scalars.size import describe_size

if TYPE_CHECKING:
    from grampus.sdk.answers import Attempt, TaskRun

#: Below this, nobody wonders where the time went.
SLOW_MS = 10_000


def print_usage(tasks: Sequence[TaskRun]) -> None:
    """Prints a row for the last measured attempt of each task, if it is of interest."""
    rows = []
    for task in tasks:
        measured = [each for each in task.attempts if each.usage is not None]
        if measured and _is_of_interest(last := measured[-1]):
            rows.append((task.name, str(last.attempt), describe_usage(last)))
    if rows:
        print()
        print_table(("TASK", "ATTEMPT", "USED"), rows)


def _is_of_interest(attempt: Attempt) -> bool:
    usage = attempt.usage
    if usage and (usage.memory_limit or usage.cpu_limit or usage.gpu_busy is not None):
        return True
    if attempt.started is None or attempt.ended is None:
        return True
    return 1000 * (attempt.ended - attempt.started).total_seconds() >= SLOW_MS


def describe_usage(attempt: Attempt) -> str:
    """Returns a text such as `memory 11.2 of 16 GiB · 3.1 of 8 processors · GPU 94 %`."""
    if (usage := attempt.usage) is None:
        return ""
    memory = describe_size(usage.memory, like=usage.memory_limit)
    if usage.memory_limit:
        limit = describe_size(usage.memory_limit)
        number, unit = memory.split()
        memory = f"{number if limit.endswith(unit) else memory} of {limit}"
    parts = [f"memory {memory}"]
    if attempt.started is not None and attempt.ended is not None:
        uploading = attempt.transfers.upload_time if attempt.transfers else 0
        took = max(1000 * (attempt.ended - attempt.started).total_seconds() - uploading, 1)
        allowed = f" of {usage.cpu_limit / 1000:g}" if usage.cpu_limit else ""
        parts.append(f"{usage.cpu_time / took:.1f}{allowed} CPUs")
    if usage.gpu_busy is not None:
        parts += [f"GPU {usage.gpu_busy} %", f"GPU memory {describe_size(usage.gpu_memory, 0)}"]
    return " · ".join(parts)
