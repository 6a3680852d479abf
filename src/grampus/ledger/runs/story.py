"""Formats the events of a run as a story: one line per event, with its duration and reason.

It uses the stored events and values that never change: the graph, and the start times of attempts.
`since` is the time since the previous line. `took` is the duration of the run, task or attempt that
ended with this event. This module does no I/O; `queries.story.read_story` reads the rows.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

import msgspec
from msgspec import Struct

from grampus.domain.datasets.options import partition_templates
from grampus.domain.definition.polling import describe_wait
from grampus.domain.run import AttemptState, RunState, TaskState
from grampus.domain.scalars.duration import format_duration
from grampus.domain.workflow import Approve
from grampus.ledger.runs import events as run_events
from grampus.ledger.runs.events import AnyEvent
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.views import EventView

#: Maximum number of names that `listed` shows.
MAX_NAMES = 4

_DECODER = msgspec.json.Decoder(AnyEvent)


class StoryLine(Struct, frozen=True, kw_only=True):
    """One line of the story."""

    revision: int
    at: int
    #: Milliseconds since the previous line; None for the first line.
    since: int | None
    #: Tag of the event.
    kind: str
    #: Name of the task; "" for events of the run itself.
    task: str
    #: Number of the attempt; 0 for events of no attempt.
    attempt: int
    #: State of the run, task or attempt after the event; "" if the event changes none.
    state: str
    #: Duration in ms of the run, task or attempt that ended with this event; None for other events.
    took: int | None
    #: The text of the line, without the time.
    text: str


class StoryPage(Struct, frozen=True, kw_only=True):
    """A part of the story."""

    lines: tuple[StoryLine, ...]
    #: Position (revision, at) of the last line, for the next page; None on the last page.
    after: tuple[int, int] | None


def format_story(
    events: Iterable[EventView],
    graph: Graph,
    previous: int | None,
    attempt_start: Callable[[int, int], int | None],
    round_start: Callable[[int], int | None],
    format_time: Callable[[int], str],
) -> list[StoryLine]:
    """Formats `events` as lines.

    `previous` is the time of the line before the first one. `attempt_start` returns the start time
    of the attempt (task index, attempt). `round_start` returns the start time of the round that
    ended at a revision. `format_time` formats a time for people."""
    lines = []
    for view in events:
        event: AnyEvent = _DECODER.decode(view.data)
        took = _took(event, attempt_start, round_start)
        lines.append(
            StoryLine(
                revision=view.revision,
                at=view.at,
                since=None if previous is None else view.at - previous,
                kind=view.kind,
                task=getattr(event, "task", ""),
                attempt=_attempt_of(event),
                state=_state_of(event),
                took=took,
                text=_text(event, graph, took, format_time),
            )
        )
        previous = view.at
    return lines


def _took(
    event: AnyEvent,
    attempt_start: Callable[[int, int], int | None],
    round_start: Callable[[int], int | None],
) -> int | None:
    """Returns the duration in ms of the run, task or attempt that ended with the event, or None."""
    start = None
    if isinstance(event, run_events.AttemptFinished):
        if event.took is not None:
            return event.took
        start = attempt_start(event.index, event.attempt)
    elif isinstance(event, run_events.RunFinished):
        start = round_start(event.revision)
    return None if start is None or start > event.at else event.at - start


def _attempt_of(event: AnyEvent) -> int:
    if isinstance(
        event,
        run_events.AttemptStarted
        | run_events.AttemptRunning
        | run_events.AttemptStopping
        | run_events.AttemptFinished
        | run_events.AttemptSucceededLate
        | run_events.EndpointChanged,
    ):
        return event.attempt
    return 0


def _state_of(event: AnyEvent) -> str:
    """Returns the state after the event, or "" if the event changes none."""
    match event:
        case run_events.RunStarted() | run_events.RunResumed():
            return RunState.RUNNING
        case run_events.RunPaused():
            return RunState.PAUSED
        case run_events.RunCancelling():
            return RunState.CANCELLING
        case run_events.RunRetried():
            return RunState.QUEUED
        case run_events.TaskReset():
            return TaskState.WAITING
        case run_events.TaskBegun():
            return TaskState.RUNNING
        case run_events.AttemptStarted():
            return AttemptState.STARTING
        case run_events.AttemptRunning():
            return AttemptState.RUNNING
        case run_events.AttemptSucceededLate(counts=True):
            return AttemptState.SUCCEEDED
        case _:
            return str(getattr(event, "state", ""))


def _text(
    event: AnyEvent, graph: Graph, took: int | None, format_time: Callable[[int], str]
) -> str:
    """Returns the text of the line."""
    match event:
        case run_events.RunSubmitted():
            schedule = "its schedule"
            if isinstance(event.schedule, str):
                schedule = f"schedule {event.schedule}"
            person = f" by {event.by}" if isinstance(event.by, str) else ""
            by = person if event.tick is None else f" by {schedule}, for {format_time(event.tick)}"
            if event.by_user is True and event.tick is not None:
                by = f"{person or ' by a user'}, for {format_time(event.tick)}"
            high = f", priority {event.priority}" if event.priority else ""
            waits = f"; QUEUED: {event.reason}" if event.reason else ""
            by = f"{person} as a trial" if event.trial is True else by
            if isinstance(event.topic, str):
                by = f" by event {event.event} of {event.topic}"
                if isinstance(event.schedule, str):
                    by += f", schedule {event.schedule}"
            if event.tick is not None and isinstance(event.backfill, str):
                by = f" by backfill {event.backfill}, for {format_time(event.tick)}"
            if isinstance(event.owner, str):
                by = f" by run {event.owner}, task {event.owner_task}"
            part = ""
            if isinstance(event.first, str):
                part = f", from {event.first} on; the tasks before it are those of {event.source}"
            return f"submitted{by}: {event.workflow} version {event.version}{high}{part}{waits}"
        case run_events.RunStarted():
            limit = graph.workflow.timeout
            timed = f", timeout in {format_duration(limit)}" if limit else ""
            return with_reason(f"RUNNING{timed}", event.why)
        case run_events.RunPaused():
            return f"PAUSED by {event.by}: no new attempts start"
        case run_events.RunResumed():
            return f"RUNNING again, resumed by {event.by}"
        case run_events.RunCancelling():
            what = "running attempts are ended"
            if graph.is_ruled and graph.rules.cleaners:
                what += ", except of tasks that clean up"
            if event.hard is True:
                what = "tasks that clean up are ended, too"
            return f"CANCELLING, requested by {event.by}: {what}"
        case run_events.RunRetried():
            return f"rerun, requested by {event.by}"
        case run_events.RunFinished():
            return with_reason(f"{event.state}{_after(took)}", event.reason)
        case run_events.RunLate():
            return f"late: {event.text}"
        case run_events.TaskReset():
            return f"{event.task} is reset for the rerun"
        case run_events.TaskReady():
            return _ready(event, graph)
        case run_events.TaskWork():
            task = graph.tasks[event.index]
            if isinstance(event.question, str):
                return f"{event.task} asks for approval: {' '.join(event.question.split())}"
            if isinstance(task.action, Approve) and task.when is None:
                return f"{event.task} prepares its question"
            if event.work == "wait":
                return f"{event.task} waits {describe_wait(task) or event.because}"
            if task.when is None and partition_templates(task):
                return f"{event.task} goes on as soon as its partitions are named"
            if task.when is None:
                return f"{event.task} goes on as soon as its params are computed"
            return f"{event.task} may go on if its condition holds"
        case run_events.TaskBegun():
            if isinstance(event.sub_run, str):
                goes = "goes on" if event.again is True else "runs"
                return f"{event.task} {goes} as run {event.sub_run} of {event.workflow}"
            return f"{event.task} RUNNING"
        case run_events.MapProgress():
            text = f"{event.task}: {event.done:,} of {event.total:,} done"
            if event.failed:
                text += f", {event.failed:,} failed"
            if event.element is None:
                return text
            return with_reason(f"{text}; {event.task}.{event.element} FAILED", event.reason)
        case run_events.TaskCancelling():
            return f"{event.task} is being cancelled, requested by {event.by}"
        case run_events.TaskFinished():
            return with_reason(f"{event.task} is {event.state}", event.reason)
        case run_events.AttemptStarted():
            return f"{event.task}/{event.attempt} STARTING on {event.worker}"
        case run_events.AttemptRunning():
            return f"{event.task}/{event.attempt} RUNNING on {event.worker}"
        case run_events.AttemptStopping():
            return with_reason(f"{event.task}/{event.attempt} gets its notice", event.reason)
        case run_events.EndpointChanged():
            answers = "responds" if event.ready else "does not respond"
            return with_reason(
                f"{event.task}/{event.attempt} {answers} on {event.worker}", event.reason
            )
        case run_events.AttemptFinished(state=AttemptState.SUCCEEDED, not_yet=True):
            return f"{event.task}/{event.attempt} is suspended until a call or timer ends"
        case run_events.AttemptFinished():
            what = f"{event.task}/{event.attempt} {event.state} on {event.worker}{_after(took)}"
            return with_reason(what, describe_end(event))
        case run_events.AttemptSucceededLate():
            what = f"{event.task}/{event.attempt}"
            if event.counts:
                return f"{what} SUCCEEDED on {event.worker} after all, so it does not run again"
            return f"{what} had succeeded on {event.worker}, but its report came too late to count"
        case _:
            return str(event.__struct_config__.tag)


def _ready(event: run_events.TaskReady, graph: Graph) -> str:
    """Returns the text for a task that became ready."""
    wait = event.due - event.at
    if event.again:
        soon = f", due in {span(wait)}" if wait > 0 else ""
        return f"{event.task} can start again{soon}: the run was resumed"
    if event.state == TaskState.RETRYING:
        soon = f"in {span(wait)}" if wait > 0 else "at once"
        return with_reason(f"{event.task} RETRYING {soon} as attempt {event.attempt}", event.reason)
    if event.reason:
        return with_reason(f"{event.task} READY again", event.reason)
    if isinstance(event.because, str):
        return f"{event.task} READY because {event.because}"
    ups = [graph.tasks[up].name for up in graph.upstream[event.index]]
    if not ups:
        return f"{event.task} READY: it has no upstream tasks"
    return f"{event.task} READY because {listed(ups)} succeeded"


def describe_end(event: run_events.AttemptFinished) -> str:
    """Returns the error that the worker reported, with the exit code unless the error contains
    it."""
    code = ""
    if event.exit is not None and event.state != AttemptState.SUCCEEDED:
        code = f"signal {-event.exit}" if event.exit < 0 else f"exit code {event.exit}"
    if code and code not in event.error:
        return f"{code}: {event.error}" if event.error else code
    return event.error


def with_reason(what: str, why: str) -> str:
    why = why.rstrip(": ")
    return f"{what}: {why}" if why else what


def _after(took: int | None) -> str:
    return "" if took is None else f" after {span(took)}"


def listed(names: list[str], most: int = MAX_NAMES) -> str:
    """Formats a list of names: `a`, `a and b`, or `a, b, c and 7 more`."""
    if len(names) > most:
        return f"{', '.join(names[: most - 1])} and {len(names) - most + 1} more"
    return " and ".join(part for part in (", ".join(names[:-1]), names[-1]) if part)


def span(ms: int) -> str:
    """Formats a duration in ms for people: 0.012s, 3.2s, 48s, 5m30s, 2h."""
    if ms < 1_000:
        return f"{ms / 1000:.3f}s"
    if ms < 10_000:
        return f"{ms / 1000:.1f}s"
    return format_duration(round(ms, -3))
