"""Commands for runs with tasks that depend on the outcomes of others, run once per element of a
list, start other runs, or wait. The rules of `commands` apply."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from grampus.domain.run import TaskState, Value
from grampus.ledger.commands import Command


class SubmitPart(Command, frozen=True, tag="submit-part"):
    """Creates a run that begins with `task`. The tasks before it have the outcomes and outputs that
    they have in the run `source`. Answers like SubmitRun."""

    at: int
    #: The following fields are those of SubmitRun.
    run: str
    workflow: str
    version: int
    params: bytes
    request: str
    priority: int
    tick: int
    source: str
    #: The text of a `Selection`.
    task: str


class EndCleanup(Command, frozen=True, tag="end-cleanup"):
    """Cancels a run including its cleanup tasks, even if it is being cancelled already. Answer: the
    state of the run afterwards."""

    at: int
    run: str
    by: str


class NewRun(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The version and params of the run that a task starts, which the leader computes."""

    version: int
    #: All params of that version as one JSON object, validated and with defaults. Those of a bound
    #: call also have the key `workflow_calls.PASSED`.
    params: bytes


class CancelTask(Command, frozen=True, tag="cancel-task"):
    """Cancels one task. Answer: its state afterwards, which is RUNNING until its worker has ended
    the live attempt."""

    at: int
    run: str
    task: str
    by: str


class SetTask(Command, frozen=True, tag="set-task"):
    """Sets the outcome of a task instead of running it. The task must not have started, or its run
    must be finished. Answer: the state of the task afterwards.

    New rounds keep this state, unless they begin with this task. After a change in a finished run,
    the next round runs the tasks downstream of it."""

    at: int
    run: str
    task: str
    #: SUCCEEDED, SKIPPED or FAILED.
    state: TaskState
    #: Only with SUCCEEDED. None keeps the output that the task has.
    output: Value | None
    by: str


class Decision(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The decision of the leader about a task that could continue."""

    run: str
    index: int
    #: Revision of the event that requested the decision.
    opened: int
    #: `skip`: the condition of the task is false. `fail`: its condition, list or params cannot be
    #: computed.
    outcome: Literal["go", "skip", "fail"]
    #: With `go`, the question of an approval, or a warning about a list or a sub-run.
    reason: str = ""
    #: Length of the list, if the task runs once for each element of a list.
    total: int = 0
    #: Only for a task that starts a workflow. None if its earlier run continues.
    start: NewRun | None = None


#: Maximum number of decisions in one DecideTasks.
MAX_DECISIONS = 100


class DecideTasks(Command, frozen=True, tag="decide-tasks"):
    """Records decisions of the leader. Compare-and-set on `Decision.opened`: only the first
    decision counts. Answer: True for each decision that counted."""

    at: int
    epoch: int
    decisions: tuple[Decision, ...]


class PassToSubRuns(Command, frozen=True, tag="pass-to-sub-runs"):
    """Cancels, pauses or resumes the next sub-runs of a run, a limited number, so that their states
    follow the state of the run. Answer: True if there may be more."""

    at: int
    epoch: int
    run: str


class ExpireSubRun(Command, frozen=True, tag="expire-sub-run"):
    """Cancels the sub-run of a task whose timeout is reached. The task becomes TIMED_OUT when the
    sub-run has ended. Answer: True if there was a sub-run to cancel."""

    at: int
    epoch: int
    run: str
    #: Index of the task.
    index: int


class AddItems(Command, frozen=True, tag="add-items"):
    """Stores a part of the list of a task with `map`, before DecideTasks. Answer: False if another
    command has already decided about the task."""

    at: int
    epoch: int
    run: str
    index: int
    #: As in Decision.
    opened: int
    #: Number of the first element.
    first: int
    #: Parts of up to 100 elements: their number, and the elements as a JSON list.
    pieces: tuple[tuple[int, bytes], ...]


class AddSelectors(Command, frozen=True, tag="add-selectors"):
    """Stores the partitions of a task or call, before DecideTasks. Answers like AddItems."""

    at: int
    epoch: int
    run: str
    index: int
    opened: int
    #: Rows of `task_selectors`, each with the task's index or an element's.
    rows: tuple[tuple[int, bytes], ...]


class FillMap(Command, frozen=True, tag="fill-map"):
    """Starts further elements of a task with `map`. Answer: False if another command has done
    that."""

    at: int
    epoch: int
    run: str
    index: int
    opened: int


class CollectMap(Command, frozen=True, tag="collect-map"):
    """Ends a task with `map` whose elements have all ended. Answer: False if another command has
    done that."""

    at: int
    epoch: int
    run: str
    index: int
    opened: int
    #: The list of all results. None if no task uses them and there are too many.
    output: Value | None
    #: Why the task fails; "" if it succeeds.
    reason: str = ""


class MarkBatches(Command, frozen=True, tag="mark-batches"):
    """Makes the batches with failed elements FAILED, so that a retry repeats them. It precedes
    `CollectMap` in the same proposal, and has the same answer."""

    at: int
    epoch: int
    run: str
    index: int
    opened: int
    #: One byte for each batch: 1 if an element of it has failed. Empty if none has.
    failed: bytes
    #: The reasons of the first of those batches.
    reasons: tuple[str, ...]
    #: For the run, if `max_failed` tolerates the failures.
    warning: str


class WaitDecision(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The finding of the leader about a task that waits without an attempt."""

    run: str
    index: int
    #: Revision of the event that began the wait.
    opened: int
    #: `expire`: the timeout of the task is reached. `later`: the leader checks again at `due`.
    outcome: Literal["done", "fail", "expire", "later"]
    #: What the task waits for, or why it failed.
    reason: str = ""
    due: int | None = None


class DecideWaits(Command, frozen=True, tag="decide-waits"):
    """Ends tasks that wait without an attempt. Answer: for each task True, or False if its wait had
    already ended."""

    at: int
    epoch: int
    decisions: tuple[WaitDecision, ...]


class ExpireLooks(Command, frozen=True, tag="expire-looks"):
    """Ends tasks whose condition was not met within their time limit. Answer: for each task True if
    it was ended. A task with a live attempt is not ended."""

    at: int
    epoch: int
    #: (run, index of the task)
    tasks: tuple[tuple[str, int], ...]


class TrimRun(Command, frozen=True, tag="trim-run"):
    """Deletes up to `limit` elements of the lists of a finished run, before the run itself is
    deleted. Deleting all elements at once would delay other commands. Answer: the number of deleted
    elements."""

    at: int
    run: str
    limit: int
