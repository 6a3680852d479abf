"""States of runs, task runs and attempts, and the values that tasks return."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Literal

from msgspec import Meta, Struct

from grampus.domain.scalars.integers import Count


class RunState(StrEnum):
    """State of one execution of a workflow."""

    QUEUED = "QUEUED"
    RUNNING = "RUNNING"
    PAUSED = "PAUSED"
    CANCELLING = "CANCELLING"
    SUCCEEDED = "SUCCEEDED"
    FAILED = "FAILED"
    CANCELLED = "CANCELLED"


class TaskState(StrEnum):
    """State of a task run. FAILED is caused by the user's code, CANCELLED by a person, SKIPPED by
    Grampus."""

    WAITING = "WAITING"
    READY = "READY"
    RUNNING = "RUNNING"
    RETRYING = "RETRYING"
    SUCCEEDED = "SUCCEEDED"
    FAILED = "FAILED"
    TIMED_OUT = "TIMED_OUT"
    CANCELLED = "CANCELLED"
    SKIPPED = "SKIPPED"
    UPSTREAM_FAILED = "UPSTREAM_FAILED"


class AttemptState(StrEnum):
    """State of an attempt. LOST is caused by the infrastructure."""

    STARTING = "STARTING"
    RUNNING = "RUNNING"
    UNREACHABLE = "UNREACHABLE"
    SUCCEEDED = "SUCCEEDED"
    FAILED = "FAILED"
    TIMED_OUT = "TIMED_OUT"
    CANCELLED = "CANCELLED"
    LOST = "LOST"


FINAL_RUN = frozenset({RunState.SUCCEEDED, RunState.FAILED, RunState.CANCELLED})
FINAL_TASK = frozenset(
    {
        TaskState.SUCCEEDED,
        TaskState.FAILED,
        TaskState.TIMED_OUT,
        TaskState.CANCELLED,
        TaskState.SKIPPED,
        TaskState.UPSTREAM_FAILED,
    }
)
FINAL_ATTEMPT = frozenset(
    {
        AttemptState.SUCCEEDED,
        AttemptState.FAILED,
        AttemptState.TIMED_OUT,
        AttemptState.CANCELLED,
        AttemptState.LOST,
    }
)
#: An attempt may only change to a state of a higher rank.
ATTEMPT_RANK = {
    state: (0 if state == AttemptState.STARTING else 2 if state in FINAL_ATTEMPT else 1)
    for state in AttemptState
}

Encoding = Literal["json", "pickle", "notebook"]
INLINE_LIMIT = 16 * 1024
#: Name that an attempt reports instead of an exception if its result contained the value of a
#: secret. Such an attempt is never retried, because the next one would end in the same way.
SECRET_IN_RESULT = "grampus:SecretInResult"
#: Likewise, if its result or its files could not be kept.
OUTPUT_NOT_KEPT = "grampus:OutputNotKept"
#: Likewise, for a batch that has already retried its failed elements.
ELEMENT_FAILED = "grampus:ElementFailed"
#: Maximum size of a result, and of the files of an attempt.
BLOB_LIMIT = 64 * 1024**3
MAX_KEPT_FILES = 100_000
#: Takes the place of the hash of files that `keep` has released.
EXPIRED_FILES = "0" * 64
#: Maximum size of what is held in memory as a whole, such as a notebook or an HTTP response.
IN_MEMORY_LIMIT = 256 * 1024 * 1024


def describe_lost_output(run: str, task: str) -> str:
    """Returns the error for an output that no server has any more."""
    return (
        f"the output of {task} is lost: no server has it any more. When the run has ended, run that"
        f" task again: grampus run retry {run} --from {task}"
    )


def describe_expired(run: str, task: str, when: str = "") -> str:
    """Returns the error for an output that `keep` has released. `apply` stores this text, so it
    can only change with an apply version."""
    return (
        f"the output of {task} expired{when and f' {when}'}, as its `keep` says. To compute it"
        f" again: grampus run retry {run} --from {task}"
    )


class Value(Struct, frozen=True, array_like=True):
    """The result of a task. Exactly one of `data` and `blob` is set."""

    #: `json` values are shown to users; `pickle` values are only read by tasks of the same
    #: workflow. `notebook` is an executed notebook, whose metadata contain the value as JSON. Only
    #: notebook tasks have it.
    encoding: Encoding
    #: The encoded bytes, if there are at most INLINE_LIMIT.
    data: Annotated[bytes, Meta(max_length=INLINE_LIMIT)] | None
    #: Hash of the encoded bytes, if there are more than INLINE_LIMIT, or of their index
    #: (`values.columns`).
    blob: Annotated[str, Meta(max_length=64)] | None
    #: Length of the encoded bytes.
    size: Count
