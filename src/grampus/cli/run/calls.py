"""Shows the calls of a dynamic run."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from grampus.cli.output import note, print_table, short_duration, to_ms

if TYPE_CHECKING:
    from grampus.sdk.answers import TaskRun
    from grampus.sdk.answers.calls import Call

SHOWN_CALLS = 100


def is_dynamic(tasks: Sequence[TaskRun]) -> bool:
    return bool(tasks) and "dynamic" in tasks[0].rules


def print_calls(calls: Sequence[Call]) -> None:
    from grampus.clock import SystemClock

    if not calls:
        return
    now, rows = SystemClock().now(), []
    for call in calls:
        begun = to_ms(call.started)
        took = "" if begun is None else short_duration((to_ms(call.ended) or now) - begun)
        why = call.reason or (f"run {call.sub_run}" if call.sub_run else "")
        rows.append((call.name, call.line, call.arguments, str(call.state), took, why))
    print()
    print_table(("CALL", "LINE", "ARGUMENTS", "STATE", "TOOK", "REASON"), rows)
    if calls[0].number:
        note(
            f"these are the last {len(calls)} of {calls[-1].number + 1:,} calls; -o json lists all"
        )
