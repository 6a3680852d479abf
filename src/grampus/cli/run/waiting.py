"""Asks why the tasks of a run do not start or end, while nothing else happens in it.

Rule: a request is sent only after `INTERVAL_S` without an event. While a task runs, only uploads
are shown. Without a result, the next requests follow later and later.
"""

from __future__ import annotations

import threading
from collections.abc import Callable

from grampus.cli.hints import with_hint
from grampus.cli.run.progress import READY, RUNNING, STARTED, Watched
from grampus.domain.run import RunState, TaskState
from grampus.errors import GrampusError
from grampus.sdk.answers import Explanation
from grampus.sdk.client import Client

#: Time in seconds between two requests, at least and at most.
INTERVAL_S, MAX_INTERVAL_S = 3.0, 60.0
#: Codes of the reasons that a user of the run may want to change, or to wait for.
_TOLD = frozenset(
    {
        "behind-others", "environment", "given-ahead", "no-free-slot", "no-master", "no-service",
        "other-worker", "quota", "storage",
        "no-worker", "pool-full", "secrets-locked", "too-big", "unkillable", "worker-draining",
        "worker-old", "worker-silent", "worker-troubled",
    }
)  # fmt: skip
#: The codes for a task whose output is being stored, and for a gang whose members can't connect.
_WHILE_RUNNING = frozenset({"storage", "not-answering"})


class WaitingTask:
    """A task that does not start, and why."""

    def __init__(self, task: str, state: str, code: str, text: str) -> None:
        self.task, self.state, self.code, self.text = task, state, code, text


def is_standing(watched: Watched) -> bool:
    """Returns True if a task of the run could start, and none runs."""
    steps = {task.mark[1] for task in watched.tasks}
    return watched.state == "RUNNING" and RUNNING not in steps and bool(steps & {READY, STARTED})


def first_waiting(found: Explanation, codes: frozenset[str] = _TOLD) -> WaitingTask | None:
    """Returns the first task with one of these reasons."""
    for task in found.tasks:
        for reason in task.reasons:
            if reason.code in codes:
                return WaitingTask(task.task, task.state, reason.code, with_hint(reason))
    return None


class WaitWatch:
    """Thread that asks for the reason during the `with` block."""

    def __init__(
        self,
        client: Client,
        watched: Watched,
        tell: Callable[[WaitingTask], None] = lambda found: None,
        interval_s: float = INTERVAL_S,
        *,
        many: bool = False,
    ) -> None:
        """`tell` is called in the thread, once for each reason of a task. `many`: the run has so
        many tasks that not all of its events come, so `watched` does not tell whether one runs."""
        self._client, self._watched, self._tell = client, watched, tell
        self._interval_s = interval_s
        self._many = many
        #: For `many`: number of tasks by state at the last look.
        self._counts: dict[str, int] = {}
        self._thread = threading.Thread(target=self._follow, daemon=True)
        self._over = threading.Event()
        self._events = 0
        #: The newest answer, and the number of events before it.
        self._found: tuple[WaitingTask | None, int] = (None, 0)

    def on_event(self) -> None:
        """Called for each event of the run."""
        self._events += 1

    def text(self) -> str:
        """Returns which task waits for what, or "" if something has happened since."""
        found, events = self._found
        return f"{found.task}: {found.text}" if found and events == self._events else ""

    def __enter__(self) -> WaitWatch:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join(timeout=1)

    def _follow(self) -> None:
        told: set[tuple[str, str]] = set()
        # The time since the last event, and at which such time the next request is due.
        seen, quiet_s, ask_at_s = self._events, 0.0, 0.0
        while not self._over.wait(self._interval_s):
            stands = self._many or is_standing(self._watched)
            runs = any(task.mark[1] == RUNNING for task in self._watched.tasks)
            if seen != self._events or not (stands or runs):
                seen, quiet_s, ask_at_s = self._events, 0.0, 0.0
                continue
            quiet_s += self._interval_s
            if quiet_s < ask_at_s:
                continue
            try:
                # The main thread uses the other client.
                with self._client.copy() as client:
                    if self._many and self._has_changed(client):
                        quiet_s = ask_at_s = 0.0
                        continue
                    found = first_waiting(
                        client.explain(self._watched.id), _TOLD if stands else _WHILE_RUNNING
                    )
            except GrampusError:
                found = None  # The command itself reports that no server answers.
            if self._over.is_set():
                return
            if seen != self._events:
                continue  # The answer is outdated.
            self._found = found, seen
            ask_at_s = quiet_s + (0 if found else min(quiet_s / 4, MAX_INTERVAL_S))
            if found and (found.task, found.code) not in told:
                told.add((found.task, found.code))
                self._tell(found)

    def _has_changed(self, client: Client) -> bool:
        """Returns False if no task runs, one could start, and it was so at the last look."""
        run, before = client.run(self._watched.id), self._counts
        self._counts = run.counts
        stands = not run.counts.get(TaskState.RUNNING) and run.counts.get(TaskState.READY)
        return not stands or run.state != RunState.RUNNING or run.counts != before
