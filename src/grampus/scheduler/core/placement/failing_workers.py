"""The rule for the health condition `worker_failing`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from grampus.domain.flow.elements import element_number
from grampus.domain.health.condition import Condition, Unknown
from grampus.scheduler.core.placement.avoidance import Avoidance

KIND = "worker_failing"


def judge_failing(
    avoidance: Avoidance, listed: Sequence[Condition]
) -> Iterator[Condition | Unknown]:
    """`listed` is the list so far. A new leader lacks the evidence behind it, so a worker stays
    there until it has had a success and is no suspect."""
    tallies = avoidance.streaks.tallies.values()
    blamed = {
        worker.name: streak
        for tally in tallies
        for worker, streak in tally.blamed.items()
        if not worker.draining
    }
    for name, streak in blamed.items():
        yield Condition(
            KIND,
            name,
            f"tasks keep failing on worker {name} but succeed on others, so they avoid it",
            f"read an error ({_log_command(*streak.latest)}), and check the machine's"
            " mounts, packages and network. Only tasks with retries left still try it, and one"
            " success clears this. To clear it yourself after the repair:"
            f" grampus worker drain {name}; grampus worker undrain {name}",
        )
    if others := [each.subject for each in listed if each.kind == KIND]:
        unclear = avoidance.unproven | {w.name for tally in tallies for w in tally.suspects}
        yield from (Unknown(KIND, name) for name in others if name in unclear - blamed.keys())


def _log_command(run: str, index: int, task: str) -> str:
    number = element_number(index)
    return f"grampus run logs {run} {task}" + ("" if number is None else f".{number}")
