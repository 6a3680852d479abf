"""Models a run that is being watched: applies events to its tasks, and describes each change.

Rule: it starts with the state that the server returned and then applies every event. An event that
is older than the known state has no effect, so events may arrive twice. `live_view` draws the model
on a terminal.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import msgspec

from grampus.cli.output import escape, short_duration, to_ms
from grampus.domain.run import FINAL_TASK, AttemptState, TaskState
from grampus.sdk.answers import Run, RunEvent, TaskRun

FAILED = frozenset({TaskState.FAILED, TaskState.TIMED_OUT})
#: Progress of one attempt, in ascending order. OVER: the whole task has ended.
READY, STARTED, RUNNING, ENDED, OVER = range(1, 6)


class WatchedTask:
    """State of one task. Times are wall-clock milliseconds of the server."""

    def __init__(self, task: TaskRun) -> None:
        self.name = task.name
        self.index = task.index
        self.after = task.after
        self.state = task.state
        self.reason = task.reason
        self.max_attempts = task.max_attempts
        #: Number of tries, as in `TaskRun`.
        self.tries = task.tries
        on = task.state in (TaskState.RUNNING, TaskState.SUCCEEDED)
        self._failed = task.tries - 1 if on else task.tries
        self.due = to_ms(task.due)
        self.ended = to_ms(task.ended)
        last = task.attempts[-1] if task.attempts else None
        self.attempt = last.attempt if last else 0
        self.worker = last.worker if last else ""
        self.error = last.error if last else ""
        #: Start of the first attempt.
        self.started = to_ms(task.started)
        #: Progress: (attempt, READY to OVER). Events with a lower or equal mark are ignored.
        self.mark = (0, 0)
        if task.state in FINAL_TASK:
            self.mark = (1 << 31, OVER)
        elif last is not None:
            self.mark = (last.attempt, _mark_of(last.state))
        if task.state in (TaskState.READY, TaskState.RETRYING):
            self.mark = (self.attempt + 1, READY)

    def apply(self, event: RunEvent) -> str | None:
        """Applies an event. Returns the text of its line, which may be empty, or None if the event
        was already known."""
        match event.type:
            case "task.ready":
                mark = (event.attempt, READY)
            case "attempt.started":
                mark = (event.attempt, STARTED)
            case "attempt.running":
                mark = (event.attempt, RUNNING)
            case "attempt.finished":
                mark = (event.attempt, ENDED)
            case "task.finished":
                mark = (1 << 31, OVER)
            case "task.cancelling":
                return f"is being cancelled by {event.by}" if self.mark[1] != OVER else None
            case "task.work" if event.question and self.mark[1] != OVER:
                self.reason = f"for approval: {' '.join(event.question.split())}"
                return f"{self.reason} (grampus run approve {event.run} {self.name})"
            case "task.reset":
                self.mark, self.state, self.reason = (self.attempt, ENDED), TaskState.WAITING, ""
                self.started = self.ended = None
                self.error = ""
                self.tries = self._failed = 0
                return ""
            case _:
                return None
        if mark <= self.mark:
            return None
        self.mark = mark
        return self._apply(event)

    def _apply(self, event: RunEvent) -> str:
        at = to_ms(event.at) or 0
        match event.type:
            case "task.ready":
                self.state, self.reason, self.due = (
                    TaskState(event.state),
                    event.reason,
                    due_ms(event),
                )
                if event.attempt <= 1:
                    return f"because {event.because}" if event.because else ""
                pause = (self.due or 0) - at
                soon = f" in {short_duration(pause)}" if pause > 0 else ""
                why = self.error or event.reason or event.because
                return f"attempt {event.attempt}{soon}{f': {why}' if why else ''}"
            case "attempt.started" | "attempt.running":
                self.state, self.attempt, self.worker = (
                    TaskState.RUNNING,
                    event.attempt,
                    event.worker,
                )
                self.started = self.started or at
                self.error = ""
                self.tries = self._failed + 1
                return self._running_text() if event.type == "attempt.running" else ""
            case "attempt.finished":
                ok = event.state == AttemptState.SUCCEEDED
                if event.state in (AttemptState.FAILED, AttemptState.TIMED_OUT):
                    self._failed += 1
                if not ok:
                    self.tries = self._failed
                self.error = "" if ok else event.error or _exit_text(event)
                return ""
        self.state, self.reason = TaskState(event.state), event.reason
        self.ended = to_ms(event.ended) or at
        lasted = (
            f"after {short_duration(max(0, self.ended - self.started))}" if self.started else ""
        )
        why = (self.error or event.reason) if self.state in FAILED else event.reason
        return ": ".join(part for part in (lasted, why) if part)

    def _running_text(self) -> str:
        number = f"attempt {self.attempt}, " if self.attempt > 1 else ""
        return f"{number}on {self.worker}"


class Watched:
    """State of the run and its tasks."""

    def __init__(self, run: Run, tasks: Sequence[TaskRun], *, whole: bool = False) -> None:
        """`whole` resets the run to its start, for a stream that begins with the first event."""
        self.id = run.id
        self.workflow = run.workflow
        self.state = str(run.state)
        self.reason = run.reason
        self.created = to_ms(run.created) or 0
        self.started = to_ms(run.started)
        self.ended = to_ms(run.ended)
        #: True if the run has ended and no event remains to be applied.
        self.over = run.ended is not None and not whole
        if whole:
            self.state = "QUEUED" if self.started is None else "RUNNING"
            self.reason, self.ended = "", None
            tasks = [_before(task) for task in tasks]
        self.tasks = [WatchedTask(task) for task in tasks]
        self._by_name = {task.name: task for task in self.tasks}

    def apply(self, event: RunEvent) -> str | None:
        """Applies an event and returns the line that describes the change, or None."""
        if event.task:
            task = self._by_name.get(event.task)
            text = None if task is None else task.apply(event)
            if task is None or not text:
                # The end of a task gets a line even without further text.
                if task is None or text is None or event.type != "task.finished":
                    return None
            return change_line(event.at, task.name, task.state, text or "")
        before = self.state
        match event.type:
            case "run.submitted":
                if self.state != "QUEUED" or event.state != "QUEUED":
                    return None
                self.reason = event.reason
                return change_line(event.at, "run", self.state, event.reason)
            case "run.started":
                if self.ended is None and self.state in ("QUEUED", "RUNNING", "PAUSED"):
                    self.state, self.started = "RUNNING", to_ms(event.at)
            case "run.cancelling":
                if self.ended is None:
                    self.state = "CANCELLING"
            case "run.paused" | "run.resumed":
                if self.ended is None:
                    self.state = "PAUSED" if event.type == "run.paused" else "RUNNING"
            case "run.retried":
                self.state, self.reason, self.started, self.ended = "QUEUED", "", None, None
            case "run.finished":
                self.state, self.reason, self.ended = event.state, event.reason, to_ms(event.at)
        return (
            None if self.state == before else change_line(event.at, "run", self.state, event.reason)
        )

    def counts(self) -> dict[TaskState, int]:
        found: dict[TaskState, int] = {}
        for task in self.tasks:
            found[task.state] = found.get(task.state, 0) + 1
        return found


def _before(task: TaskRun) -> TaskRun:
    """Returns the task as it was when its run began."""
    return msgspec.structs.replace(
        task,
        state=TaskState.WAITING,
        reason="",
        due=None,
        started=None,
        ended=None,
        attempts=(),
        tries=0,
    )


def change_line(at: datetime, what: str, state: str, text: str) -> str:
    return f"{at.astimezone():%H:%M:%S}  {what:<16}  {state:<10}  {escape(text)}".rstrip()


def due_ms(event: RunEvent) -> int | None:
    return to_ms(event.due) if isinstance(event.due, datetime) else event.due


def _mark_of(state: AttemptState) -> int:
    if state == AttemptState.STARTING:
        return STARTED
    return RUNNING if state in (AttemptState.RUNNING, AttemptState.UNREACHABLE) else ENDED


def _exit_text(event: RunEvent) -> str:
    if event.exit is None:
        return event.state.lower()
    return f"signal {-event.exit}" if event.exit < 0 else f"exit code {event.exit}"
