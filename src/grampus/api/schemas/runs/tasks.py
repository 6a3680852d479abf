"""Bodies of the routes for tasks, their attempts and their results."""

from __future__ import annotations

from typing import Any, Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, Request, Time
from grampus.api.schemas.runs.outcomes import (
    FilesAnswer,
    MetricAnswer,
    ProcessAnswer,
    TransfersAnswer,
    UsageAnswer,
)
from grampus.domain.run import AttemptState, TaskState

#: Maximum size in bytes of a JSON result that is returned in `value`.
INLINE_RESULT = 1024 * 1024
#: The same for the inputs and results in a list of elements.
SMALL_VALUE = 2048


class TaskStateAnswer(Answer):
    task: str
    state: TaskState


class TaskSetRequest(Request):
    """Says how a task has ended, instead of running it."""

    state: Literal["SUCCEEDED", "SKIPPED", "FAILED"]
    value: Any = Field(
        default=None,
        description="Its result, only with `SUCCEEDED`. Without it, the task keeps the result that"
        " it has; if it has none, that is null, and `{}` for a shell task.",
    )


class AttemptAnswer(Answer):
    task: str
    attempt: int
    state: AttemptState
    session: int
    n: int
    worker: str
    started: Time
    running: Time | None = Field(
        description="When the process of the attempt started, by the clock of the worker."
    )
    ended: Time | None
    exit: int | None = Field(
        description="Exit code; the negative number of the signal if a signal ended the process."
    )
    error: str
    stdout: int = Field(description="Number of bytes written to it.")
    stderr: int = Field(description="Number of bytes written to it.")
    lease: int | None = Field(
        description="Time in ms. If the worker is unreachable for this long, the attempt is LOST"
        " and the task starts again elsewhere. Null: the attempt is kept without limit."
    )
    unreachable_since: Time | None = Field(
        description="When the worker stopped responding, while the attempt is UNREACHABLE."
    )
    cause: str = Field(
        description="Why it ended, if not by itself: `memory`, `gpu`, `stall`, `preempted`,"
        " `worker` (it was stopped), `asked`, or `gang` (another member had ended)."
    )
    blamed: bool = Field(description="True for the member that has caused the end of its gang.")
    usage: UsageAnswer | None = Field(description="Known after its end, unless it was very short.")
    metrics: dict[str, MetricAnswer] = Field(description="The summary, after its end.")
    params: dict[str, str] = Field(description="Params that it has logged, after its end.")
    files: FilesAnswer | None = Field(description="Only for tasks with `files`, after its end.")
    image: str = Field(description="Its container image with the digest, after its end; or empty.")
    cache: str = Field(description="With `cache`: why it was a hit or a miss. Otherwise empty.")
    cached_from: str | None = Field(description="For a hit, the run that computed the result.")
    startup: int | None = Field(description="The ms until its function was called, if 250 or more.")
    cold_reason: str = Field(description="With `startup`: why it had to import its module.")
    process: ProcessAnswer | None = Field(description="With `reuse: run`, after its end.")
    transfers: TransfersAnswer | None = Field(description="After its end; null if nothing moved.")


class ElementCountsAnswer(Answer):
    """How far a task is that runs once for each element of a list."""

    total: int
    done: int
    failed: int
    open: int = Field(description="Number of elements that can start or run now.")
    places: int = Field(description="How many of them there may be at a time.")


class ElementAnswer(Answer):
    name: str = Field(description="Name for logs and results.", examples=["load.17"])
    number: int = Field(description="Place in the list, from 0 on.")
    state: TaskState
    reason: str
    started: Time | None
    ended: Time | None
    attempt: int = Field(description="Number of attempts.")
    sub_run: str | None = Field(description="As in `TaskAnswer`.")
    input: Any = Field(
        description="With `values=true`, the item of the list if it is JSON of at most"
        f" {SMALL_VALUE} bytes. Otherwise null."
    )
    result: Any = Field(description="Its result, under the same conditions.")


class ElementList(Answer):
    items: list[ElementAnswer]
    next: str | None = Field(
        description="Value of `cursor` for the next page; null on the last page."
    )


class TaskAnswer(Answer):
    name: str
    index: int
    kind: str = Field(examples=["shell"])
    task_group: str = Field(
        description="Its group, with dots between nested groups; empty if it has none.",
        examples=["load.checks"],
    )
    operator: str = Field(description="The operator of an Airflow task; otherwise empty.")
    after: list[str]
    state: TaskState
    reason: str = Field(description="Why the task waits, or why it ended in this state.")
    not_yet: bool = Field(description="True if it repeats because its condition isn't met yet.")
    due: Time | None = Field(description="Earliest time of the first or next try.")
    started: Time | None
    ended: Time | None
    max_attempts: int = Field(description="Maximum number of tries in each round of the run.")
    tries: int = Field(
        description="Number of tries in this round: failed attempts, and the running or successful "
        "one. Attempts that were lost or returned by their worker do not count."
    )
    attempts: list[AttemptAnswer] = Field(description="Attempts of all rounds.")
    output: bool = Field(description="True if the task has a result.")
    elements: ElementCountsAnswer | None = Field(
        description="Only for tasks with `map`, after their list is known."
    )
    sub_run: str | None = Field(
        description="ID of the run that this task has started and waits for; null for other tasks."
    )
    optional: bool = Field(description="True if its failure does not fail the run.")
    cleanup: str = Field(description="The task after which it cleans up; empty for other tasks.")
    rules: list[str] = Field(description="As in the graph of the workflow.")
    members: list[AttemptAnswer] = Field(
        description="For a task with `nodes`: all members of its newest attempt, by rank. Those in"
        " `attempts` are member 0."
    )
    workers: list[str] = Field(
        default_factory=list,
        description="For a task with `map`: the workers of its last 1,000 attempts, or of its"
        " failed elements if it has failed. The most frequent comes first.",
    )
    sharing: list[str] = Field(
        default_factory=list,
        description="For elements or dynamic calls with `reuse: run`: up to five lines on how many"
        " of the first 1,000 attempts shared a process, and why others didn't.",
    )
    restarted: str = Field(
        default="",
        description="Why it was started again after an attempt was lost or stopped, which uses no"
        " retry; otherwise empty. For a `map`, this covers the first 10,000 elements.",
    )


class TaskList(Answer):
    """The tasks of a run, in the order of their declaration."""

    items: list[TaskAnswer]


class TaskColumns(Answer):
    """The tasks of a run as columns, each in the order of the tasks in the workflow. Times are in
    ms since 1970."""

    version: int = Field(description="Version of the workflow, which has names and dependencies.")
    states: list[TaskState]
    started_ms: list[int | None]
    ended_ms: list[int | None]
    tries: list[int] = Field(description="As in `TaskAnswer`.")
    attempts: list[int] = Field(description="Number of attempts in all rounds.")


class PreviewAnswer(Answer):
    """What a pickled result looks like, as its task has described it."""

    type: str = Field(description="Such as `pandas.DataFrame`.")
    shape: list[int] = Field(description="The length of each dimension, if it has any.")
    columns: list[list[str]] = Field(description="Name and type of the first columns.")
    rows: list[list[str]] = Field(description="The first rows, as text.")
    text: str = Field(description="The beginning of a value that is not a table.")


class TableAnswer(Answer):
    state: Literal["waiting", "starting", "converting", "ready"] = Field(
        description="`waiting`: no worker has taken it. `starting`: one gets packages and data."
    )
    reason: str = Field(default="", description="What it is waiting for.")
    percent: int = Field(default=0, description="How much of the table has been converted.")
    url: str | None = Field(
        default=None,
        description="Path of the complete file. It needs no login, and lasts ten minutes.",
    )
    size: int = Field(default=0, description="Size of the file in bytes.")


class ResultAnswer(Answer):
    task: str
    state: TaskState
    encoding: Literal["json", "pickle", "notebook", "none"] = Field(
        description="`pickle`: a Python object, for tasks of the same workflow only. `notebook`: an"
        " executed notebook, whose last value is the result. `none`: no result."
    )
    value: Any = Field(
        description="The result as JSON; null for `pickle`, and if `inline` is false."
    )
    inline: bool = Field(
        description="True if `value` contains the result. Otherwise request it with "
        "`Accept: application/octet-stream`."
    )
    size: int = Field(description="Size of the encoded result in bytes.")
    preview: PreviewAnswer | None = Field(
        None, description="Only for `pickle`, unless an earlier release has made it."
    )
