"""Tracks the calls of one execution of a workflow function, from their creation to their results.

A call is held back here while its futures are unfinished or its task is at its limit. Only received
outcomes release it, so a replay gives it the same number, and the ledger needs no queue.
"""

from __future__ import annotations

import hashlib
from collections import Counter, defaultdict, deque
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, NoReturn

from grampus.domain.flow.calls import (
    CANCELLATION,
    MAX_OPEN_CALLS,
    NOW,
    TIMER,
    Call,
    CallOutcome,
    NewCall,
)
from grampus.domain.run import TaskState
from grampus.domain.values.later_use import DIFFERS
from grampus.sdk.dynamic.futures import Cancelled, TaskFailed
from grampus.sdk.dynamic.replay import Halt, Replay
from grampus.tasks.dynamic.arguments import Arguments
from grampus.tasks.failure import one_line

_NOT_LOADED = object()
_ENDINGS = {TaskState.TIMED_OUT: "timed out", TaskState.CANCELLED: "was cancelled"}
#: The digest of the clock reading from which on a history waits for cancelled calls.
_WAITS_FOR_CANCELLED = "waits for cancelled calls"
#: The calls that the current coroutine has cancelled. Its next calls start after their end.
_cancelled_here: ContextVar[tuple[Pending, ...]] = ContextVar("grampus_cancelled", default=())


@dataclass(eq=False)
class Pending:
    """A call, and what the function knows about it so far."""

    task: str
    line: str
    preview: str = ""
    arguments: Arguments = field(default_factory=Arguments)
    #: It waits while this many calls of its task are open.
    limit: int = MAX_OPEN_CALLS
    delay: int = 0
    later_uses: bytes = b""
    item: bytes = b""
    number: int | None = None
    outcome: CallOutcome | None = None
    #: Where a retry resumes if this call's failure ends the function.
    position: int = 0
    #: True once the function has seen its failure, or has cancelled it.
    is_handled: bool = False
    #: How many of its futures are unfinished, and the calls that wait for this one.
    missing: int = 0
    dependents: list[Pending] = field(default_factory=list)
    callbacks: list[Callable[[Pending], object]] = field(default_factory=list)
    value: Any = _NOT_LOADED

    @property
    def has_failed(self) -> bool:
        return self.outcome is not None and self.outcome.state != TaskState.SUCCEEDED

    @property
    def is_timer(self) -> bool:
        return self.task in (NOW, TIMER)

    def __str__(self) -> str:
        return self.task


class Driver:
    def __init__(self, replay: Replay) -> None:
        self.replay = replay
        #: Why the run was cancelled, once the function knows.
        self.cancellation: str | None = None
        #: Tells the function about the cancellation.
        self.interrupt: Callable[[], None] = self.raise_cancelled
        #: The calls that have failed, in that order.
        self.failures: list[Pending] = []
        self._unfinished: dict[Pending, None] = {}
        self._numbered: dict[int, Pending] = {}
        self._open = Counter[str]()
        self._queues: dict[str, deque[Pending]] = defaultdict(deque)
        #: Outcomes that are received but not passed on yet, with their positions.
        self._deferred: deque[tuple[CallOutcome, int]] = deque()
        self._waits_for_cancelled = False

    @property
    def is_idle(self) -> bool:
        return not self._unfinished

    def raise_cancelled(self) -> None:
        raise Cancelled(self.cancellation)

    def add(self, call: Pending) -> Pending:
        if self.replay.halted is not None:
            raise self.replay.halted
        self._unfinished[call] = None
        for future in call.arguments.futures:
            future.is_handled = True  # Its failure becomes that of `call`.
            if future.outcome is None:
                call.missing += 1
                future.dependents.append(call)
        for cancelled in _cancelled_here.get():
            if cancelled in self._unfinished and not call.is_timer:
                call.missing += 1
                cancelled.dependents.append(call)
        if not call.missing and self._release(call):
            self._settle(call)
        return call

    def _release(self, call: Pending) -> bool:
        """Queues a call whose futures have ended. Returns True if it has failed with them."""
        if failed := [future for future in call.arguments.futures if future.has_failed]:
            call.outcome, call.position = failed[0].outcome, min(each.position for each in failed)
            return True
        self._queues[call.task].append(call)
        self._start_queued(call.task)
        return False

    def _start_queued(self, task: str) -> None:
        queue = self._queues[task]
        while queue and self._open[task] < queue[0].limit:
            call = queue.popleft()
            if call.outcome is not None:
                continue
            encoding, data, futures = call.arguments
            inputs = tuple(future.number for future in futures)
            digest = hashlib.sha256(data)
            digest.update(repr(inputs).encode())
            made = Call(
                task, digest.hexdigest()[:32], self.replay.received, call.line, call.preview
            )
            call.number = self.replay.add(
                NewCall(
                    made, encoding, data, None, 0, inputs, call.delay, call.later_uses, call.item
                )
            )
            call.arguments = Arguments()
            self._numbered[call.number] = call
            self._open[task] += 1

    def cancel(self, call: Pending) -> None:
        call.is_handled = True
        if call.outcome is None and call.number is not None:
            self.replay.cancel(call.number)
        elif call.outcome is None:
            call.outcome = CallOutcome(CANCELLATION, TaskState.CANCELLED, name=call.task)
            call.position = self.replay.received
            self._settle(call)

    def waits_for_cancelled(self) -> bool:
        """Returns False only while replaying a history of apply version 9, whose functions went on
        without waiting. Newer histories record their first cancellation to tell the two apart."""
        if not self._waits_for_cancelled and self.replay.halted is None:
            mark = Call(NOW, _WAITS_FOR_CANCELLED, self.replay.received, preview="cancelling calls")
            if self.replay.next_recorded in (None, mark):
                self._waits_for_cancelled = True
                call = Pending(NOW, "", is_handled=True)
                call.number = self.replay.add(NewCall(mark))
                self._numbered[call.number], self._unfinished[call] = call, None
                self._open[NOW] += 1
        return self._waits_for_cancelled

    def cancel_before_next_calls(self, call: Pending) -> None:
        """Cancels a call, and holds back the current coroutine's next calls until it has ended."""
        self.cancel(call)
        earlier = (each for each in _cancelled_here.get() if each in self._unfinished)
        _cancelled_here.set((*earlier, call))

    def advance(self) -> None:
        """Waits for the next outcome, and passes it on."""
        outcome, position = self._deferred.popleft() if self._deferred else self._receive()
        if outcome.number == CANCELLATION:
            self.cancellation = outcome.reason
            self.cancel_all()
            self._wait_for_running()
            self.interrupt()
            return
        call = self._numbered.pop(outcome.number)
        call.outcome, call.position = outcome, position
        if call.has_failed and DIFFERS in outcome.reason:
            self._refuse(call, f"{outcome.name} failed: {outcome.reason}")
        self._open[call.task] -= 1
        self._settle(call)
        self._start_queued(call.task)

    def _refuse(self, call: Pending, text: str) -> NoReturn:
        """Plain Python would raise nothing here, so no `except` may run. A retry repeats `call`."""
        self.replay.finish("was stopped", call.position)
        self.replay.halt(Halt(f"{call.line}: {text}"))

    def _receive(self) -> tuple[CallOutcome, int]:
        return self.replay.next_outcome(), self.replay.received - 1

    def _wait_for_running(self) -> None:
        """Defers the outcomes, so that the function hears of the run's cancellation first."""
        running = {number for number, call in self._numbered.items() if not call.is_timer}
        while running and self.waits_for_cancelled():
            outcome, position = self._receive()
            self._deferred.append((outcome, position))
            running.discard(outcome.number)

    def cancel_all(self) -> None:
        for call in list(self._unfinished):
            self.cancel(call)

    def _settle(self, first: Pending) -> None:
        ended = deque([first])
        while ended:
            call = ended.popleft()
            del self._unfinished[call]
            if call.has_failed:
                self.failures.append(call)
            for callback in call.callbacks:
                callback(call)
            for dependent in call.dependents:
                dependent.missing -= 1
                if dependent.outcome is None and not dependent.missing and self._release(dependent):
                    ended.append(dependent)
            call.callbacks, call.dependents = [], []

    def wait(self, call: Pending) -> CallOutcome:
        had_ended = call.outcome is not None
        while call.outcome is None:
            self.advance()
        if not had_ended:
            self.replay.flush()  # The outcomes may have released other calls.
        return call.outcome

    def result_of(self, call: Pending) -> Any:
        outcome = self.wait(call)
        call.is_handled = True
        if call.value is _NOT_LOADED:
            try:
                call.value = self._load(outcome)
            except Exception as error:
                # Raising anything else here could select the wrong `except`.
                what = f"exception of {outcome.name} ({outcome.reason})"
                what = what if call.has_failed else f"result of {outcome.name}"
                text = (
                    f"{call.line}: the workflow function can't load the {what}: {one_line(error)}."
                    " If it lacks a package, add that to @workflow(requires=...)"
                )
                self.replay.halt(Halt(text))
        if call.has_failed:
            raise call.value
        return call.value

    def _load(self, outcome: CallOutcome) -> Any:
        value = None if outcome.value is None else self.replay.history.load(outcome)
        if outcome.state == TaskState.SUCCEEDED:
            return value
        if outcome.state == TaskState.CANCELLED and self.cancellation is not None:
            return Cancelled(self.cancellation)
        if isinstance(value, dict) and "exception" in value:
            from grampus.tasks.dynamic.exceptions import restore_exception

            return restore_exception(value, outcome.name, self.replay.history.folders.received)
        ending = _ENDINGS.get(outcome.state, "failed")
        return TaskFailed(f"{outcome.name} {ending}: {outcome.reason}".removesuffix(": "))
