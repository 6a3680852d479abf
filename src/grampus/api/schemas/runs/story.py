"""Bodies of the routes for logs, events, the story and the explanation of a run."""

from __future__ import annotations

from typing import Literal

from pydantic import ConfigDict, Field

from grampus.api.schemas.base import Answer, RunIdText, Time
from grampus.api.schemas.user_actions import UserActionAnswer
from grampus.domain.run import RunState, TaskState
from grampus.ledger.runs.reason_codes import Code

MissingKind = Literal["", "gone", "unreachable"]


class LogEntry(Answer):
    """A piece of stdout or stderr of one attempt. Characters are never divided."""

    task: str
    attempt: int
    stream: Literal["stdout", "stderr", "metrics"]
    offset: int = Field(description="Position in bytes at which the piece begins in its stream.")
    next: int = Field(description="Position of the next piece: use it as `offset` to continue.")
    text: str = Field(description="The text. Bytes that are not UTF-8 are replaced by U+FFFD.")
    skipped: int = Field(
        description="Number of bytes missing before the piece, because the log was too long."
    )
    note: str = Field(description="Why there is no output; usually empty.")
    at: Time | None = Field(
        description="When the piece was written, to about a second. Only with `timestamps`, and"
        " null if it is not known."
    )
    rank: int | None = Field(
        default=None,
        description="Sorts the pieces of an attempt's stdout and stderr in the order of writing."
        " Only with `timestamps`, and null if it is not known.",
    )
    silent_servers: list[str] = Field(
        default=[],
        description="Names of the unreachable servers that may have the output that `note` says is"
        " missing.",
    )
    missing: MissingKind = Field(
        default="",
        description="Set if `note` reports missing output: `gone` if no node has it any more,"
        " `unreachable` if a node that may have it does not respond.",
    )


class _OfLog(Answer):
    run: str
    workflow: str
    task: str
    attempt: int
    stream: Literal["stdout", "stderr"]
    started: Time = Field(description="When the attempt started.")


class LogMatch(_OfLog):
    """A line that contains the text."""

    offset: int = Field(description="Position in bytes of the line's first match in its stream.")
    text: str = Field(
        description="The line, without its line feed. `…` replaces the distant parts of a long one,"
        " and U+FFFD the bytes that are not UTF-8."
    )


class UnsearchedLog(_OfLog):
    """A log that couldn't be searched, in whole or in part."""

    reason: str
    is_temporary: bool = Field(description="True if a later search may be able to read it.")


class LogSearchPage(Answer):
    items: list[LogMatch]
    unsearched: list[UnsearchedLog]
    runs: int = Field(description="Number of runs whose search began on this page.")
    bytes: int = Field(description="Number of bytes that were searched for this page.")
    next: str | None = Field(
        description="`cursor` of the next page, or null at the end. A page without items can have"
        " a next one."
    )


class EventAnswer(Answer):
    """`data` of one server-sent event. Further fields depend on `type`."""

    model_config = ConfigDict(frozen=True, extra="allow")

    type: str = Field(examples=["task.finished"])
    revision: int
    at: Time
    run: str


class StoryLineAnswer(Answer):
    revision: int
    at: Time
    since: int | None = Field(
        description="Time in ms since the line before; null on the first line."
    )
    type: str = Field(
        description="Type of the event, as in the events of the run.", examples=["attempt.finished"]
    )
    task: str = Field(description="Name of the task; empty for an event of the run itself.")
    attempt: int = Field(description="Number of the attempt; 0 for other events.")
    state: str = Field(description="The new state; empty if the state did not change.")
    took: int | None = Field(description="Duration in ms of what ended with this event, or null.")
    text: str = Field(examples=["b/2 FAILED on vm after 3.2s: exit code 75"])


class StoryPage(Answer):
    """Events of the run as text, oldest first."""

    items: list[StoryLineAnswer]
    next: str | None = Field(
        description="Value of `cursor` for the next page; null on the last page."
    )


class ReasonAnswer(Answer):
    code: Code = Field(description="Code of the reason. It does not change between versions.")
    text: str = Field(examples=["no free slot in group etl: 4 of 4 busy with k3v7x2m4q7ab/load"])
    until: Time | None = Field(description="When the reason ends by itself, if that is known.")
    since: Time | None = Field(description="Since when the reason exists, if that is known.")
    names: list[str] = Field(description="Tasks, workers, groups or runs that the text mentions.")
    action: UserActionAnswer | None = Field(None, description="What you can do about it.")


class TaskExplanationAnswer(Answer):
    task: str
    state: TaskState
    reasons: list[ReasonAnswer] = Field(
        description="All present reasons. The first one is decisive."
    )
    written: int | None = Field(
        description="Number of bytes that the running attempt has written; null if unknown."
    )


class ExplanationAnswer(Answer):
    run: RunIdText
    workflow: str
    state: RunState
    reasons: list[ReasonAnswer] = Field(description="Reasons that concern the whole run.")
    tasks: list[TaskExplanationAnswer]
    tasks_left: int = Field(description="Number of unfinished tasks that are not in `tasks`.")
