"""Prints the output of a job until it ends, and why it waits or starts again.

It asks for the state instead of holding a stream for each log, because a sweep can have hundreds,
and a question can be repeated after any outage.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import redirect_stdout, suppress
from typing import Any

from grampus.cli.errors import INTERRUPTED
from grampus.cli.hints import with_hint
from grampus.cli.options import Format
from grampus.cli.output import escape, note, paint, print_json
from grampus.cli.run.jobs import command_after_fix
from grampus.cli.run.logs import LinePrinter
from grampus.cli.run.summary import print_warnings, time_taken
from grampus.cli.submit.definition import TASK
from grampus.clock import SystemClock
from grampus.domain.run import FINAL_TASK, AttemptState, RunState, TaskState
from grampus.domain.training.job_command import name_flags
from grampus.errors import GrampusError, NotFound, Overloaded, ServerUnreachable
from grampus.sdk.answers import Attempt, Run, TaskRun
from grampus.sdk.answers.tasks import Element
from grampus.sdk.client import Client

#: Exit codes for a timeout, and for a job without an exit code of its own.
TIMED_OUT, NOT_RUN = 124, 125
#: Seconds between two looks: after something has happened, and at most.
MIN_PAUSE_S, MAX_PAUSE_S = 0.02, 1.0
#: Seconds without a running attempt before it asks why, and between two such questions.
EXPLAIN_AFTER_S = 2.0
#: Seconds for which it waits for a server.
MAX_OUTAGE_S = 600.0
#: A detached job waits about a second for the leader to queue its tasks.
_MAX_LOOKS, _LOOK_PAUSE_S = 10, 0.1
_UNDECIDED = ("deciding", "run-waits", "starting")
_MAX_FAILURES_SHOWN = 10

#: The values of each element of a sweep; None for other jobs.
Grid = Sequence[Mapping[str, Any]] | None


def follow_job(client: Client, run: str, nodes: int, grid: Grid, output: Format) -> int:
    """Follows a job to its end, and returns the exit code. With `-o json`, stdout has only the
    run."""
    job = _Job(client, run, nodes, grid)
    try:
        with redirect_stdout(sys.stderr if output is Format.json else sys.stdout):
            view = job.follow()
    except (KeyboardInterrupt, ServerUnreachable, Overloaded, BrokenPipeError) as error:
        note(f"\ndetached: run {run} continues")
        note(f"  read logs:  grampus run logs {run} {TASK}{'.0' if grid else ''} -f")
        note(f"  cancel it:  grampus run cancel {run}")
        if isinstance(error, KeyboardInterrupt):
            return INTERRUPTED
        raise
    if output is Format.json:
        print_json(view)
    return job.conclude(view)


class _Job:
    def __init__(self, client: Client, run: str, nodes: int, grid: Grid) -> None:
        self._client, self._run, self._nodes, self._grid = client, run, nodes, grid
        is_named = bool(grid) or nodes > 1
        self._printers = {stream: LinePrinter(is_named) for stream in ("stdout", "stderr")}
        #: How far each stream was printed, by task, attempt and stream.
        self._offsets: dict[tuple[str, int, str], int] = {}
        #: Attempts that have ended and whose output was printed.
        self._done: set[tuple[str, int]] = set()
        self._told: set[object] = set()
        self._task: TaskRun | None = None
        self._elements: list[Element] = []
        self._explain_at = time.monotonic() + EXPLAIN_AFTER_S

    def follow(self) -> Run:
        pause, answered = MIN_PAUSE_S, time.monotonic()
        while True:
            began = time.monotonic()
            try:
                view = self._client.run(self._run)  # First, so that the last look misses nothing.
                has_news = self._look(is_last=view.final)
            except (ServerUnreachable, Overloaded) as error:
                if began - answered > MAX_OUTAGE_S:
                    raise
                self._tell(("outage", answered), f"waiting for the server: {error}")
                time.sleep(MAX_PAUSE_S)
                continue
            if view.final:
                return view
            answered = time.monotonic()
            pause = MIN_PAUSE_S if has_news else min(MAX_PAUSE_S, 1.3 * pause)
            # A large sweep takes many requests, and must not keep a server busy.
            time.sleep(max(pause, min(answered - began, 5 * MAX_PAUSE_S)))

    def _look(self, *, is_last: bool) -> bool:
        """Prints what has happened. Returns True if there was output."""
        task = self._task = self._client.task(self._run, TASK)
        before = sum(self._offsets.values())
        if self._grid:
            self._elements = list(self._client.elements(self._run, TASK))
            is_running = any(each.state == TaskState.RUNNING for each in self._elements)
            for element in self._elements:
                self._look_at_element(element)
        else:
            is_running = any(
                not each.ended and not each.unreachable_since
                for each in task.attempts
                if each.running
            )
            for attempt in task.attempts:
                self._look_at_attempt(task, attempt, is_last=is_last)
        if is_last:
            for stream, printer in self._printers.items():
                with redirect_stdout(getattr(sys, stream)):
                    printer.end()
        elif is_running:
            self._explain_at = time.monotonic() + EXPLAIN_AFTER_S
        elif time.monotonic() >= self._explain_at:
            self._explain()
        return sum(self._offsets.values()) > before

    def _look_at_attempt(self, task: TaskRun, attempt: Attempt, *, is_last: bool) -> None:
        number = attempt.attempt
        if (TASK, number) in self._done:
            return
        if attempt.running is None and attempt.ended is None:
            return
        if attempt.ended is None or attempt.exit is not None:
            others = f" and {self._nodes - 1} more" if self._nodes > 1 else ""
            which = f"attempt {number}" if number > 1 else "running"
            self._tell((TASK, number), f"{which} on {attempt.worker}{others}")
        if attempt.unreachable_since is not None:
            self._tell(attempt.unreachable_since, f"{attempt.worker} does not respond")
        # The other members of a gang may end later than the first one.
        has_next = number < task.attempts[-1].attempt or task.state != TaskState.RUNNING
        is_over = is_last or (attempt.ended is not None and has_next)
        for name in (TASK, *(f"{TASK}.{rank}" for rank in range(1, self._nodes))):
            self._print(name, number, is_over=is_over)
        is_repeated = number < task.attempts[-1].attempt or task.state not in FINAL_TASK
        if is_over and is_repeated:
            cause = self._cause_of(attempt)
            who = "" if cause.task == TASK else f" ({cause.task})"
            why = _first_line(cause.error) or _first_line(task.reason)
            note(f"attempt {number} {cause.state}{who}: {escape(why)}")

    def _cause_of(self, attempt: Attempt) -> Attempt:
        """Returns the attempt of the member that has ended a gang, else `attempt`. The task's
        `members` don't tell, because they are those of the next attempt once it has started."""
        for rank in range(1, 1 if attempt.blamed else self._nodes):
            for each in self._client.task(self._run, f"{TASK}.{rank}").attempts:
                if each.blamed and each.attempt == attempt.attempt:
                    return each
        return attempt

    def _look_at_element(self, element: Element) -> None:
        for number in range(1, element.attempt + 1):
            if (element.name, number) not in self._done:
                self._tell(element.name, f"{element.name} started: {self._values(element)}")
                is_over = number < element.attempt or element.state != TaskState.RUNNING
                self._print(element.name, number, is_over=is_over)
        if element.state in FINAL_TASK or element.state == TaskState.RETRYING:
            why = f": {_first_line(element.reason)}" if element.reason else ""
            key = element.name, element.attempt, element.state
            self._tell(key, f"{element.name} {element.state}{why}")

    def _values(self, element: Element) -> str:
        assert self._grid is not None
        return " ".join(f"{name}={value}" for name, value in self._grid[element.number].items())

    def _print(self, task: str, attempt: int, *, is_over: bool) -> None:
        """Prints the new output of an attempt, each stream to its own."""
        for stream, printer in self._printers.items():
            key = task, attempt, stream
            offset = self._offsets.get(key, 0)
            pieces = self._client.logs(
                self._run, task, attempt=attempt, stream=stream, offset=offset
            )
            with suppress(NotFound), redirect_stdout(getattr(sys, stream)):
                for piece in pieces:
                    if piece.text or piece.skipped:
                        printer.add(piece)
                        self._offsets[key] = piece.next
                    elif piece.missing and is_over:
                        self._tell(("missing", task, attempt), f"{task}: {piece.note}")
        if is_over:
            self._done.add((task, attempt))

    def _explain(self) -> None:
        found = self._client.explain(self._run)
        for reason in (
            *found.reasons,
            *(each for task in found.tasks[:2] for each in task.reasons),
        ):
            # Texts contain durations, so only the code tells whether the reason is another one.
            self._tell((reason.code, len(self._done)), with_hint(reason))
        self._explain_at = time.monotonic() + EXPLAIN_AFTER_S

    def _tell(self, key: object, text: str) -> None:
        """Prints a message once."""
        if key not in self._told:
            self._told.add(key)
            note(escape(text))

    def conclude(self, view: Run) -> int:
        """Prints how the job has ended, and returns the exit code."""
        task = self._task
        assert task is not None
        took = time_taken(view, SystemClock().now())
        why = "" if view.state == RunState.SUCCEEDED else _first_line(task.reason or view.reason)
        why = name_flags(why)
        state = paint(view.state, view.state, sys.stderr)
        note(f"run {view.id} {state}{took and f' in {took}'}{why and f': {escape(why)}'}")
        print_warnings(view)
        for line in self._advice(view):
            note(escape(line))
        if view.state != RunState.FAILED:
            return 0 if view.state == RunState.SUCCEEDED else NOT_RUN
        blamed = [each for each in task.members if each.blamed]
        return 1 if self._grid else exit_code(next(iter(blamed or task.attempts[-1:]), None))

    def _advice(self, view: Run) -> Iterator[str]:
        failed = [each for each in self._elements if each.state == TaskState.FAILED]
        for element in failed[:_MAX_FAILURES_SHOWN]:
            yield f"  {element.name} failed: {self._values(element)}"
        if failed:
            yield f"  retry those that failed:  grampus run retry {view.id}"
        if view.state == RunState.FAILED and (command := command_after_fix(self._client, view)):
            yield f"  after you fix the code:  {command}"
        if self._grid:
            yield f"  compare them:  grampus run metrics {view.id}"
            yield f"  get their files:  grampus run files {view.id} --to DIR"
            return
        files = self._client.files(view.id, TASK)
        yield from (f"warning: {each}" for each in files.warnings)
        if count := len(files.items):
            kept = "1 file" if count == 1 else f"{count:,} files"
            yield f"  kept {kept}:  grampus run files {view.id} --to DIR"


def warn_if_impossible(client: Client, run: str) -> None:
    """Prints a note if no worker can run a detached job."""
    with suppress(GrampusError):  # The run has started anyway.
        for _ in range(_MAX_LOOKS):
            reasons = [each for task in client.explain(run).tasks for each in task.reasons]
            for each in reasons:
                if each.code in ("too-big", "no-worker"):
                    note(f"note: {escape(each.text)}")
                    return
            # A task that is starting on no worker yet may be unknown to the scheduler.
            if not any(each.code in _UNDECIDED and not each.names for each in reasons):
                return
            time.sleep(_LOOK_PAUSE_S)


def exit_code(last: Attempt | None) -> int:
    """Returns the exit code for a failed job with this last attempt, as a shell has it."""
    if last is not None and last.state == AttemptState.TIMED_OUT:
        return TIMED_OUT
    if last is None or last.exit is None or last.state != AttemptState.FAILED:
        return NOT_RUN
    if last.exit == 0:
        return 1  # One of its processes ran out of memory, and the command did not notice.
    return last.exit if last.exit > 0 else 128 - last.exit


def _first_line(text: str) -> str:
    return text.strip().partition("\n")[0]
