"""Gives the ticks that are due their windows, so that each begins where the last one has ended, and
says which of them are dates."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import asdict, replace

from grampus.domain.schedules.schedule_names import schedules_of, workflow_of
from grampus.domain.schedules.tick_names import describe_repeat
from grampus.domain.schedules.window import own_window
from grampus.ledger.runs.commands import FireTick
from grampus.ledger.runs.date_commands import FireDate
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.tick_uses import read_needed_dates
from grampus.ledger.tick_windows.queries import WindowHistory, keeps_windows
from grampus.ledger.windows.commands import FireTickWindow
from grampus.scheduler.core.starts.schedules import ScheduleCommand
from grampus.scheduler.starts.tick_calendar import resolve_window


def with_due_windows(
    queries: RunQueries, commands: Sequence[ScheduleCommand]
) -> list[ScheduleCommand]:
    """Only the first command of a schedule can follow a tick of another definition."""
    found, seen = list[ScheduleCommand](), set[str]()
    for command in commands:
        if isinstance(command, FireTick):
            found.append(_with_window(queries, command, is_first=command.workflow not in seen))
        else:
            found.append(command)
        seen.add(command.workflow)
    return found


def _with_window(queries: RunQueries, command: FireTick, *, is_first: bool) -> FireTick:
    graph = queries.graph(workflow_of(command.workflow), command.version)
    if graph is None or not keeps_windows(graph.workflow):
        return command
    workflow = graph.workflow
    usual = own_window(workflow, command.tick, command.workflow)
    history = WindowHistory(queries, workflow, usual)
    window = history.for_schedule() if is_first else usual
    schedule = schedules_of(workflow)[command.workflow]
    if window != usual:
        params, reason = resolve_window(workflow.params, schedule, window)
        command = replace(command, params=params, reason=reason)
    dates = read_needed_dates(queries.database, queries.graph, command.workflow, schedule)
    if dates.is_date(schedule, command.tick):
        same = history.find_same_date(dates) if is_first else None
        repeats = "" if same is None else describe_repeat(workflow.name, same, window.tz)
        return FireDate(**asdict(command), window=window, repeats=repeats)
    return FireTickWindow(**asdict(command), window=window)
