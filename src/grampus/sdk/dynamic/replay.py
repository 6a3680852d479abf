"""Numbers the calls of a workflow function, and checks them against the recorded history.

The function gets one outcome at a time, in the recorded order, and only when it can't proceed. So
it makes the same calls again after a crash. Nothing is sent until all recorded calls have matched.
"""

from __future__ import annotations

from collections import deque
from typing import Any, NoReturn, Protocol

import msgspec

from grampus.domain.flow.calls import (
    MAX_BATCH,
    MAX_INLINE_ARGUMENTS,
    Call,
    CallOutcome,
    Changes,
    Exchange,
    HistoryPage,
    NewCall,
)
from grampus.tasks.dynamic.arguments import OwnFolders

#: A request takes no further call once it has this size, so that it fits into one command.
_BATCH_BYTES = 128 * 1024
ADVICE = "Move whatever changes, such as the time, a random value or a file's content, into a task."


class Halt(BaseException):
    """Ends a workflow function that can't go on. If it is caught, each call raises it again."""


class Diverged(Halt):
    """The function has not repeated its recorded calls."""


class History(Protocol):
    """Where calls are recorded and run."""

    #: The folders that only this process has.
    folders: OwnFolders
    #: False where a call costs nothing, so that `batch` would only coarsen its retries.
    runs_batches: bool

    def exchange(self, request: Exchange) -> HistoryPage: ...

    def store(self, data: bytes) -> str:
        """Stores large arguments, and returns their hash."""

    def load(self, outcome: CallOutcome) -> Any:
        """Decodes the value of an outcome."""

    def on_halt(self, halt: Halt) -> None:
        """Called before `halt` is raised. It may end the process."""


class Replay:
    def __init__(self, history: History) -> None:
        self.history = history
        #: The recorded calls, followed by the new ones.
        self.calls: list[Call] = []
        #: How many calls the function has made, and how many outcomes it has received.
        self.made = self.received = 0
        #: In a trial, the outcomes so far, because its function is replayed at the end.
        self.kept: list[CallOutcome] | None = None
        self.halted: Halt | None = None
        self._outcomes: deque[CallOutcome] = deque()
        self._unsent: deque[NewCall] = deque()
        self._cancels: list[int] = []
        while len((page := self._exchange(Changes(), waits=False)).calls) == MAX_BATCH:
            pass
        if page.is_trial:
            self.kept = []

    @property
    def next_recorded(self) -> Call | None:
        """The call that the function has to make next, or None if it has repeated them all."""
        return self.calls[self.made] if self.made < len(self.calls) else None

    def halt(self, halt: Halt) -> NoReturn:
        self.halted = self.halted or halt
        self.history.on_halt(self.halted)
        raise self.halted

    def add(self, new: NewCall) -> int:
        """Returns the number of the call. It is sent later, unless it is recorded already."""
        if self.made < len(self.calls):
            call, old = new.call, self.calls[self.made]
            if (call.task, call.digest, call.made_after) != (old.task, old.digest, old.made_after):
                how = ""
                if show(call) == show(old):
                    how = " at another point" if call.digest == old.digest else " with other values"
                self._diverge(f"it called {show(call)}{how}")
        else:
            if len(new.data) > MAX_INLINE_ARGUMENTS:
                blob = self.history.store(new.data)
                new = msgspec.structs.replace(new, data=b"", blob=blob, size=len(new.data))
            self.calls.append(new.call)
            self._unsent.append(new)
        self.made += 1
        return self.made - 1

    def cancel(self, number: int) -> None:
        self._cancels.append(number)

    def next_outcome(self) -> CallOutcome:
        """Waits for as long as it takes: calls and runs have time limits of their own."""
        if self.halted is not None:
            raise self.halted
        if self.made < len(self.calls) and self.calls[self.made].made_after <= self.received:
            self._diverge("it skipped that call")
        while not self._outcomes:
            self._exchange(self._take_changes(), waits=not self._has_changes())
        self.received += 1
        if self.kept is not None:
            self.kept.append(self._outcomes[0])
        return self._outcomes.popleft()

    def flush(self) -> None:
        while self._has_changes():
            self._exchange(self._take_changes(), waits=False)

    def finish(self, ending: str, failed_at: int | None) -> None:
        """`ending` says how the function has ended. `failed_at` is that of `Changes`."""
        if self.made < len(self.calls):
            self._diverge(f"it {ending} instead")
        if failed_at is not None:
            self._exchange(Changes(failed_at=failed_at), waits=False)

    def _diverge(self, instead: str) -> NoReturn:
        recorded = show(self.calls[self.made])
        self.halt(Diverged(f"the workflow first called {recorded}, but when replayed, {instead}"))

    def _has_changes(self) -> bool:
        return self.made == len(self.calls) and bool(self._unsent or self._cancels)

    def _take_changes(self) -> Changes:
        if not self._has_changes():
            return Changes()
        first, calls, size = self.made - len(self._unsent), list[NewCall](), 0
        while self._unsent and len(calls) < MAX_BATCH and size < _BATCH_BYTES:
            calls.append(self._unsent.popleft())
            size += len(msgspec.msgpack.encode(calls[-1]))
        cancels = [] if self._unsent else self._cancels[:MAX_BATCH]
        del self._cancels[: len(cancels)]
        return Changes(first, tuple(calls), tuple(cancels))

    def _exchange(self, changes: Changes, waits: bool) -> HistoryPage:
        known = self.received + len(self._outcomes)
        try:
            page = self.history.exchange(Exchange(changes, len(self.calls), known, waits))
        except Halt as halt:
            self.halt(halt)
        self.calls += page.calls
        self._outcomes += page.outcomes
        return page


class FinishedHistory:
    """The history of a function that has just ended, for a replay that runs nothing."""

    def __init__(self, first: Replay) -> None:
        self._first = first
        self.folders = first.history.folders
        self.runs_batches = first.history.runs_batches

    def exchange(self, request: Exchange) -> HistoryPage:
        for new in request.changes.calls:
            raise Diverged(f"the workflow called {show(new.call)} only when it was replayed")
        outcomes = (self._first.kept or [])[request.known_outcomes :]
        if request.waits and not outcomes:
            raise Diverged("the workflow waited for more results when it was replayed")
        return HistoryPage(tuple(self._first.calls[request.known_calls :]), tuple(outcomes))

    def store(self, data: bytes) -> str:
        return ""

    def load(self, outcome: CallOutcome) -> Any:
        return self._first.history.load(outcome)

    def on_halt(self, halt: Halt) -> None:
        pass


def show(call: Call) -> str:
    return f"{call.task.removesuffix('()')}({call.preview}) at {call.line}"
