"""The history of a dynamic run, as its driver and the servers exchange it.

The driver numbers its calls from 0, and the ledger numbers their outcomes in the order in which
they happen. Together, the two sequences determine what the workflow function does.
"""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

from grampus.domain.run import Encoding, TaskState, Value
from grampus.domain.scalars.integers import Count
from grampus.domain.values.later_use import MAX_ENCODED_BYTES

#: The index of the task that runs the workflow function.
DRIVER = 0
#: These take the place of a task's name in calls that only need the clock.
NOW, TIMER = "now()", "sleep()"
#: The number in the outcome that tells the function about the cancellation of its run.
CANCELLATION = -1
#: Limits on calls: in one run, unfinished at a time, and in one message.
MAX_CALLS, MAX_OPEN_CALLS, MAX_BATCH = 100_000, 10_000, 1_000
#: The most futures that one call can take as arguments.
MAX_INPUTS = 1_000
#: Larger arguments travel as a blob.
MAX_INLINE_ARGUMENTS = 64 * 1024
#: Still larger ones have to be passed as futures.
MAX_ARGUMENTS = 1024**3
MAX_CALL_ITEM_BYTES = 16 * 1024
#: How long a server holds a request while it waits for an outcome.
WAIT_S = 10
#: How many drivers a worker runs for each level of nesting, so parents can't block their children.
DRIVERS_PER_DEPTH = 16
#: How long a function can clean up after its run was cancelled.
CLEANUP_MS = 600_000
#: The exit code with which a driver asks for another attempt.
REPLAY_EXIT = 75
MAX_TEXT, MAX_DELAY_MS = 200, 10 * 365 * 86_400_000

_Text = Annotated[str, Meta(max_length=MAX_TEXT)]
_Batch = Meta(max_length=MAX_BATCH)


class Call(Struct, frozen=True, array_like=True):
    """What a replay must repeat, and how the call is shown."""

    task: _Text
    #: A hash of the arguments.
    digest: _Text
    #: How many outcomes the function had received.
    made_after: Count
    #: Such as `tune.py:14`.
    line: _Text = ""
    #: The arguments, abbreviated for people.
    preview: _Text = ""


class NewCall(Struct, frozen=True, array_like=True):
    """A call with everything that is needed to run it."""

    call: Call
    encoding: Encoding = "json"
    #: `[args, kwargs]` for a task, and the params for a workflow. Empty if they are in `blob`.
    data: Annotated[bytes, Meta(max_length=MAX_INLINE_ARGUMENTS)] = b""
    blob: Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")] | None = None
    size: Count = 0
    #: The numbers of the calls whose results the arguments refer to.
    inputs: Annotated[tuple[Count, ...], Meta(max_length=MAX_INPUTS)] = ()
    #: The duration of a timer, in ms.
    delay: Annotated[int, Meta(ge=0, le=MAX_DELAY_MS)] = 0
    #: Which arguments the function uses afterward.
    later_uses: Annotated[bytes, Meta(max_length=MAX_ENCODED_BYTES)] = b""
    #: The first argument as JSON, if it names the call's partitions.
    item: Annotated[bytes, Meta(max_length=MAX_CALL_ITEM_BYTES)] = b""


class Changes(Struct, frozen=True, array_like=True):
    """What a driver adds to the history. Repeating it has no effect."""

    #: The number of the first of `calls`.
    first: Count = 0
    calls: Annotated[tuple[NewCall, ...], _Batch] = ()
    #: The calls that the function no longer wants.
    cancels: Annotated[tuple[Count, ...], _Batch] = ()
    #: The position of the outcome that has made the function fail. A retry resumes there.
    failed_at: Count | None = None

    @property
    def is_empty(self) -> bool:
        return not self.calls and not self.cancels and self.failed_at is None


class CallOutcome(Struct, frozen=True, array_like=True):
    number: int
    state: TaskState
    #: When the call ended, in wall ms.
    at: int = 0
    #: Such as `fit.3`.
    name: str = ""
    reason: str = ""
    #: The result, or the exception of a call that has failed.
    value: Value | None = None


class Patience(Struct, frozen=True, array_like=True):
    """How long a waiting driver wants to keep its process."""

    #: Why it can't be suspended, or "".
    keeps: _Text = ""
    #: In how many seconds it can be suspended if its worker is full, and in any case.
    if_full: float = 0
    anyway: float = 0


class Exchange(Struct, frozen=True, array_like=True):
    """A driver's request."""

    changes: Changes
    #: How many calls and outcomes the driver knows. The reply has the next ones.
    known_calls: Count
    known_outcomes: Count
    #: Whether the reply should wait for an outcome.
    waits: bool
    patience: Patience = Patience("its worker runs an earlier release")


class HistoryPage(Struct, frozen=True, array_like=True):
    calls: tuple[Call, ...] = ()
    outcomes: tuple[CallOutcome, ...] = ()
    #: When the next timer ends, in wall ms.
    due: int | None = None
    is_trial: bool = False
    #: How many outcomes the function had when it was last suspended.
    resumes_at: int | None = None
    #: Tells the driver to exit. It is replayed at its next outcome.
    suspends: bool = False


def input_name(position: int) -> str:
    """Returns the name under which an attempt gets one of `NewCall.inputs`."""
    return f"call.{position}"
