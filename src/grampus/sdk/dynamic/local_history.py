"""Runs the calls of a dynamic workflow in this process, one at a time.

Values and exceptions are encoded as on a cluster. A call ends as long after it was made as it took
to run, so time limits in the function work as if the calls had run in parallel.
"""

from __future__ import annotations

import asyncio
import heapq
import json
import time
import warnings
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any

from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.domain.flow.calls import MAX_CALLS, CallOutcome, Exchange, HistoryPage, NewCall
from grampus.domain.flow.workflow_calls import PASSED
from grampus.domain.run import TaskState, Value
from grampus.domain.workflow import Python, Task, Workflow
from grampus.errors import UsageError
from grampus.ids import content_hash
from grampus.sdk.changes.dynamic_checks import DynamicChecks
from grampus.sdk.dynamic.current import Given, calling_through
from grampus.sdk.dynamic.execution import execute
from grampus.sdk.dynamic.replay import Halt
from grampus.tasks.dynamic.arguments import OwnFolders, decode_arguments
from grampus.tasks.dynamic.exceptions import describe_exception
from grampus.tasks.failure import NotYet, TaskFailure, one_line
from grampus.tasks.values.encoding import decode, encode

#: Runs a call under its name, with its retries. Each attempt loads its own copy of the arguments.
#: The last argument is `NewCall.later_uses`.
RunCall = Callable[[Task, str, Callable[[], Given], bytes], Any]


def drive_here(
    function: Callable[..., Any],
    workflow: Workflow,
    params: Mapping[str, Any],
    run_call: RunCall,
    checks: DynamicChecks | None = None,
) -> Any:
    """Returns the function's result. Raises UsageError where a cluster would stop the function."""
    action, history = workflow.tasks[0].action, LocalHistory(workflow, run_call)
    assert isinstance(action, Python)
    try:
        with _outside_event_loop():
            return execute(function, params, action.args["tasks"], history, warnings.warn, checks)
    except Halt as halt:
        raise UsageError(str(halt)) from None


class LocalHistory:
    def __init__(self, workflow: Workflow, run_call: RunCall) -> None:
        self._tasks = {task.name: task for task in workflow.tasks}
        self._run_call = run_call
        self.folders = OwnFolders()
        self.runs_batches = False
        self._counts = Counter[str]()
        self._blobs: dict[str, bytes] = {}
        self._outcomes: dict[int, CallOutcome] = {}
        #: A heap of the undelivered outcomes: when each is due, and its number.
        self._due: list[tuple[float, int]] = []
        self._delivered: set[int] = set()
        #: The time of the latest outcome, and when each timer really ends, in seconds.
        self._time, self._timers = 0.0, dict[int, float]()

    def exchange(self, request: Exchange) -> HistoryPage:
        for number, new in enumerate(request.changes.calls, request.changes.first):
            if number >= MAX_CALLS:
                raise Halt(f"a run can make {MAX_CALLS:,} calls")
            self._start(number, new)
        for number in set(request.changes.cancels) - self._delivered:
            self._outcomes[number] = CallOutcome(number, TaskState.CANCELLED)
            self._timers.pop(number, None)
            heapq.heappush(self._due, (self._time, number))
        while request.waits:
            due, number = heapq.heappop(self._due)
            if number not in self._delivered:
                time.sleep(max(self._timers.pop(number, 0) - time.monotonic(), 0))
                self._time = due
                self._delivered.add(number)
                return HistoryPage((), (replace(self._outcomes[number], at=SystemClock().now()),))
        return HistoryPage(is_trial=True)

    def _start(self, number: int, new: NewCall) -> None:
        began, task = time.monotonic(), self._tasks.get(new.call.task)
        if task is None:
            took = new.delay / 1000
            self._outcomes[number] = CallOutcome(number, TaskState.SUCCEEDED)
            self._timers[number] = began + took
        else:
            self._outcomes[number] = self._run(number, task, new)
            took = time.monotonic() - began
        heapq.heappush(self._due, (self._time + took, number))

    def _run(self, number: int, task: Task, new: NewCall) -> CallOutcome:
        name = f"{task.name}.{self._counts[task.name]}"
        self._counts[task.name] += 1
        state, reason = TaskState.SUCCEEDED, ""
        try:
            with calling_through(None), _outside_event_loop():
                encoding, data = encode(
                    self._run_call(task, name, partial(self._given, task, new), new.later_uses)
                )
        except (TaskFailure, NotYet) as error:
            return CallOutcome(number, TaskState.FAILED, 0, name, str(error))
        except Exception as error:
            state, reason = TaskState.FAILED, one_line(error)
            encoding, data = encode(describe_exception(error, {}))
        return CallOutcome(number, state, 0, name, reason, Value(encoding, data, None, len(data)))

    def _given(self, task: Task, new: NewCall) -> Given:
        if not isinstance(task.action, Python):
            params = json.loads(new.data)
            for name, number in zip(params.pop(PASSED, ()), new.inputs, strict=True):
                params[name] = self.load(self._outcomes[number])
            return (), params
        data = self._blobs[new.blob] if new.blob else new.data
        inputs = [self.load(self._outcomes[number]) for number in new.inputs]
        return decode_arguments(partial(decode, new.encoding, data), inputs)

    def store(self, data: bytes) -> str:
        self._blobs[hash := content_hash(data)] = data
        return hash

    def load(self, outcome: CallOutcome) -> Any:
        assert outcome.value is not None
        return decode(outcome.value.encoding, outcome.value.data or b"")

    def on_halt(self, halt: Halt) -> None:
        pass


@contextmanager
def _outside_event_loop() -> Iterator[None]:
    """Lets a task start its own event loop, as it could in its own process."""
    loop = asyncio._get_running_loop()
    asyncio._set_running_loop(None)
    try:
        yield
    finally:
        asyncio._set_running_loop(loop)
