"""Shows a run live on a terminal: a heading, a progress bar, and as many tasks as fit.

Rule: failed and running tasks are shown first, and tasks that do not fit are counted in the last
line. Markup and control characters in text of tasks have no effect.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from textwrap import wrap

from rich.console import Console, ConsoleOptions, Group, RenderResult
from rich.text import Text

from grampus.cli.output import escape, short_duration, truncate
from grampus.cli.run.progress import FAILED, Watched, WatchedTask
from grampus.clock import Clock
from grampus.domain.definition.polling import is_between_looks
from grampus.domain.run import FINAL_TASK, TaskState

_STYLE = {
    "SUCCEEDED": "green",
    "RUNNING": "cyan",
    "FAILED": "red",
    "TIMED_OUT": "red",
    "RETRYING": "yellow",
    "CANCELLING": "yellow",
    "CANCELLED": "yellow",
    "UPSTREAM_FAILED": "yellow",
}
_SYMBOL = {
    "SUCCEEDED": "✓",
    "RUNNING": "●",
    "FAILED": "✗",
    "TIMED_OUT": "✗",
    "RETRYING": "↻",
    "UPSTREAM_FAILED": "⊘",
    "CANCELLED": "⊘",
    "SKIPPED": "⊘",
}
#: Tasks with a lower number are shown first when not all fit.
_PRIORITY = {
    TaskState.FAILED: 0,
    TaskState.TIMED_OUT: 0,
    TaskState.RUNNING: 1,
    TaskState.RETRYING: 2,
    TaskState.READY: 3,
    TaskState.SUCCEEDED: 4,
    TaskState.WAITING: 5,
}
MAX_ERROR_LINES = MAX_WAIT_LINES = 3
BAR_WIDTH = 30
MAX_INDENT_LEVEL = 6
#: Terminal cells that a line needs besides the name of its task: symbol, state and time.
STATE_WIDTH = 28


class LiveView:
    """Renderable for `rich.live.Live` that shows the present state of `watched`."""

    def __init__(
        self,
        watched: Watched,
        clock: Clock,
        status: Callable[[], str] | None = None,
        waits: Callable[[], str] = str,
    ) -> None:
        """`status` returns a line about the work of the tasks, or "". `waits` returns why no task
        starts, or ""."""
        self._waits = waits
        self._status = status
        self._watched = watched
        self._clock = clock
        self._depth = depths(watched.tasks)
        #: Wall ms since which no server answers, or None.
        self._silent_since: int | None = None
        #: Error message for that time.
        self._silence_reason = ""

    def on_silence(self, why: str) -> None:
        """Called with an error when no server answers, and with "" when one answers again. Between
        the two, the view shows the last known state."""
        self._silent_since, self._silence_reason = self._clock.now() if why else None, why

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        height = (options.height or console.size.height) - 1
        yield Group(*self.lines(options.max_width, max(height, 4)))

    def lines(self, width: int, height: int) -> list[Text]:
        """Returns at most `height` lines of at most `width` cells each."""
        watched, now = self._watched, self._clock.now()
        end = watched.ended or now
        head = Text(f"{watched.workflow} {watched.id} ", no_wrap=True, overflow="ellipsis")
        head.append(watched.state, _STYLE.get(watched.state, ""))
        head.append(f" {short_duration(end - (watched.started or watched.created))}")
        if watched.reason and watched.ended is None:
            head.append(f"  {escape(watched.reason)}", "dim")
        lines = [head, self._bar()]
        if self._status is not None and (status := self._status()):
            lines.append(Text(status, no_wrap=True, overflow="ellipsis"))
        lines += [
            Text(part, "yellow") for part in wrap(escape(self._waits()), width)[:MAX_WAIT_LINES]
        ]
        if self._silent_since is not None:
            lasts = short_duration(now - self._silent_since)
            lines.append(Text(f"{self._silence_reason} for {lasts}: trying again", "yellow"))
        shown, hidden = self._select(height - len(lines))
        # On a narrow terminal, names are cut before the state and the time.
        most = max(min(width - STATE_WIDTH, width * 2 // 3), 8)
        column = min(max((self._indent(t) + len(t.name) for t in shown), default=0), most)
        for task in shown:
            lines += self._task(task, now, width, column)
        if hidden:
            lines.append(Text(f"  + {hidden}", "dim", no_wrap=True, overflow="ellipsis"))
        for text in lines:
            text.truncate(width, overflow="ellipsis")
        return lines[:height]

    def _bar(self) -> Text:
        counts = self._watched.counts()
        total = max(len(self._watched.tasks), 1)
        done = sum(n for state, n in counts.items() if state in FINAL_TASK)
        bad = sum(n for state, n in counts.items() if state in FAILED)
        good = counts.get(TaskState.SUCCEEDED, 0)
        text = Text(no_wrap=True, overflow="ellipsis")
        parts = [(good, "green"), (bad, "red"), (done - good - bad, "yellow")]
        used = 0
        for count, style in parts:
            # Rounded up, so that a single failure among thousands is visible.
            size = min(-(-count * BAR_WIDTH // total), BAR_WIDTH - used)
            text.append("━" * size, style)
            used += size
        text.append("━" * (BAR_WIDTH - used), "dim")
        text.append(f" {good}/{total} done")
        if bad:
            text.append(f", {bad} failed", "red")
        # A cancelled task may have run for some time.
        ended = [task for task in self._watched.tasks if task.state in FINAL_TASK]
        unused = sum(task.started is None and task.state not in FAILED for task in ended)
        if stopped := done - good - bad - unused:
            text.append(f", {stopped} cancelled", "yellow")
        if unused:
            text.append(f", {unused} not run", "yellow")
        return text

    def _select(self, room: int) -> tuple[list[WatchedTask], str]:
        """Returns the tasks that fit into `room` lines, in the order of the graph, and a text that
        counts the others by state."""
        tasks = self._watched.tasks
        ordered = sorted(tasks, key=lambda t: (self._depth[t.name], t.index))
        if sum(map(_height, tasks)) <= room:
            return ordered, ""
        urgent = sorted(tasks, key=lambda t: (_PRIORITY.get(t.state, 4), -(t.ended or 0), t.index))
        chosen: set[str] = set()
        left = room - 1
        for task in urgent:
            if _height(task) > left:
                break
            chosen.add(task.name)
            left -= _height(task)
        rest: dict[str, int] = {}
        for task in tasks:
            if task.name not in chosen:
                rest[task.state] = rest.get(task.state, 0) + 1
        words = ", ".join(f"{n} {state.lower().replace('_', ' ')}" for state, n in rest.items())
        return [t for t in ordered if t.name in chosen], words

    def _task(self, task: WatchedTask, now: int, width: int, column: int) -> Sequence[Text]:
        style = _STYLE.get(task.state, "dim")
        indent = self._indent(task)
        errors = [Text(" " * (indent + 4) + escape(x), "red") for x in _errors(task)]
        text = Text(no_wrap=True, overflow="ellipsis")
        text.append(" " * indent)
        text.append(_SYMBOL.get(task.state, "·") + " ", style)
        text.append(truncate(task.name, max(column - indent, 8)).ljust(column - indent) + "  ")
        text.append(f"{task.state:<15}", style)
        if task.started is not None:
            text.append(f" {short_duration((task.ended or now) - task.started):>6}")
        is_looking = is_between_looks(task.state, task.reason)
        if (task.tries > 1 or task.state == TaskState.RETRYING) and not is_looking:
            text.append(f"  attempt {task.tries} of {task.max_attempts}")
        if task.state == TaskState.RETRYING and task.due is not None and not is_looking:
            text.append(f", next in {short_duration(task.due - now)}")
        if task.state == TaskState.RUNNING:
            text.append(f"  {escape(task.worker)}", "dim")
        elif task.reason and not errors:
            text.append(f"  {escape(task.reason)}", "dim")
        return [text, *errors]

    def _indent(self, task: WatchedTask) -> int:
        return 2 * min(self._depth[task.name], MAX_INDENT_LEVEL)


def depths(tasks: Sequence[WatchedTask]) -> dict[str, int]:
    """Returns for each task the length of the longest path that leads to it."""
    after = {task.name: task.after for task in tasks}
    found: dict[str, int] = {}
    stack = list(after)
    while stack:
        name = stack[-1]
        if name in found:
            stack.pop()
            continue
        missing = [up for up in after[name] if up in after and up not in found]
        if missing:
            stack += missing
            continue
        found[stack.pop()] = 1 + max((found[up] for up in after[name] if up in found), default=-1)
    return found


def _errors(task: WatchedTask) -> list[str]:
    if is_between_looks(task.state, task.reason) or (
        task.state not in FAILED and task.state != TaskState.RETRYING
    ):
        return []
    return [x for x in (task.error or task.reason).splitlines() if x.strip()][-MAX_ERROR_LINES:]


def _height(task: WatchedTask) -> int:
    return 1 + len(_errors(task))
