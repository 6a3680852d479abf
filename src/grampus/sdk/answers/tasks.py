"""Defines the answers about the tasks of a run, with their attempts, logs and outputs."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from msgspec import Struct

from grampus.domain.run import AttemptState, TaskState
from grampus.domain.values.trailer import Preview


class Usage(Struct, frozen=True, kw_only=True):
    """What an attempt has used.

    `memory`, `gpu_memory`: the peaks in bytes. `cpu_time`: processor time in ms.
    `memory_limit`, `cpu_limit`: in bytes, and in thousandths of a processor; 0 without a limit.
    `gpu_busy`: how busy its GPUs were on average, in percent.
    """

    memory: int = 0
    cpu_time: int = 0
    memory_limit: int = 0
    cpu_limit: int = 0
    gpu_busy: int | None = None
    gpu_memory: int = 0


class MetricSummary(Struct, frozen=True, kw_only=True):
    """The values of one metric; None for NaN and infinity. `step` is that of the last value."""

    last: float | None = None
    least: float | None = None
    greatest: float | None = None
    step: int | None = None


class KeptFiles(Struct, frozen=True, kw_only=True):
    """The number and size of the files that an attempt has left, and which were `left_out`."""

    count: int = 0
    size: int = 0
    left_out: str = ""


class ProcessUse(Struct, frozen=True, kw_only=True):
    """How an attempt with `reuse: run` used its process.

    `earlier`: the last 20 steps that ran there before it, in order. `count`: the number of all.
    `why_new`: why it couldn't use the process of an earlier step, or "".
    `why_ended`: why no later step could use its process, or "".
    """

    earlier: tuple[str, ...] = ()
    count: int = 0
    why_new: str = ""
    why_ended: str = ""


class Transfers(Struct, frozen=True, kw_only=True):
    """What a worker has moved for an attempt. Whatever the receiver already had doesn't count.

    `fetched`, `fetch_time`: the bytes of code, inputs, datasets and models, and the ms they took.
    `uploaded`: the bytes of its result, files and datasets.
    `upload_time`: the ms from the end of its process until those were stored.
    """

    fetched: int = 0
    fetch_time: int = 0
    uploaded: int = 0
    upload_time: int = 0


class Attempt(Struct, frozen=True, kw_only=True):
    """One attempt to run a task.

    `task`: name of the task.
    `attempt`: number of the attempt, from 1.
    `worker`: name of the worker.
    `started`, `running`, `ended`: when it was assigned to the worker, when its process started, and
        when it ended.
    `exit`: exit code; the negative number of the signal if one ended the process.
    `error`: why it failed, or "".
    `stdout`, `stderr`: bytes written to stdout and stderr.
    `lease`: for how many ms its worker keeps it while it is unreachable; None: until it is back.
    `unreachable_since`: since when its worker is unreachable, while the state is `UNREACHABLE`.
    `cause`: why it ended, if not by itself, such as `memory` or `preempted`.
    `blamed`: whether it is the member that has caused the end of its gang.
    `usage`, `metrics`, `params`, `files`: what it has used, logged and left, after its end.
    `image`: its container image with the digest, after its end; or "".
    `cache`: for a task with `cache`, why it was a hit or a miss.
    `cached_from`: for a hit, the run that computed the result.
    `startup`: the ms until its Python function was called, if 250 or more.
    `cold_reason`: with `startup`, why it had to import its module.
    `process`: with `reuse: run`, which steps came before it in its process, after its end.
    `transfers`: what was fetched and uploaded for it, after its end; None if nothing was.
    """

    task: str
    attempt: int
    state: AttemptState
    worker: str
    started: datetime
    running: datetime | None = None
    ended: datetime | None = None
    exit: int | None = None
    error: str = ""
    stdout: int = 0
    stderr: int = 0
    lease: int | None = None
    unreachable_since: datetime | None = None
    cause: str = ""
    blamed: bool = False
    usage: Usage | None = None
    metrics: dict[str, MetricSummary] = {}
    params: dict[str, str] = {}
    files: KeptFiles | None = None
    image: str = ""
    cache: str = ""
    cached_from: str | None = None
    startup: int | None = None
    cold_reason: str = ""
    process: ProcessUse | None = None
    transfers: Transfers | None = None


class ElementCounts(Struct, frozen=True, kw_only=True):
    """How far a task with `map` is.

    `total`: length of the list. `done`, `failed`: numbers of elements.
    `open`: how many can start or run now, and `places`: how many may at a time.
    """

    total: int
    done: int
    failed: int
    open: int
    places: int


class Element(Struct, frozen=True, kw_only=True):
    """An element of a task with `map`.

    `name`: such as `load.17`; logs and results have this name.
    `number`: its place in the list, from 0 on.
    `attempt`: number of its attempts.
    `sub_run`: the run of another workflow that it has started, or None.
    """

    name: str
    number: int
    state: TaskState
    reason: str = ""
    started: datetime | None = None
    ended: datetime | None = None
    attempt: int = 0
    sub_run: str | None = None


class TaskRun(Struct, frozen=True, kw_only=True):
    """A task of a run.

    `index`: position in the order of declaration, from 0.
    `kind`: `python`, `shell`, `http`, `sql` or `sleep`.
    `after`: names of the tasks that it waits for.
    `reason`: why it waits, or why it ended as it did.
    `due`: when its next attempt may start.
    `max_attempts`, `tries`: how many attempts each round of the run may have, and how many of the
        present round count.
    `attempts`: the attempts of all rounds, including lost ones.
    `output`: whether it has an output, see `Client.result`.
    `elements`: how far a task with `map` is, see `Client.elements`.
    `sub_run`: the run of another workflow that it has started, or None.
    `optional`: whether its failure leaves the run alone.
    `cleanup`: the task after which it cleans up, or "".
    `rules`: what else decides whether it runs, such as `when`, or `called` in a dynamic workflow.
    `members`: with `nodes`, all members of its newest attempt. `attempts` has those of member 0.
    `task_group`: its group, with dots between nested groups, or "".
    `operator`: the operator of an Airflow task, or "".
    `workers`: with `map`, where its last elements ran, or its failed ones if it has failed.
    `sharing`: with `reuse: run`, a few lines on how its elements or calls shared their processes.
    `restarted`: why it was started again after an attempt was lost or stopped, or "".
    """

    name: str
    index: int
    kind: str
    after: tuple[str, ...] = ()
    state: TaskState
    reason: str = ""
    due: datetime | None = None
    started: datetime | None = None
    ended: datetime | None = None
    max_attempts: int = 1
    tries: int = 0
    attempts: tuple[Attempt, ...] = ()
    output: bool = False
    elements: ElementCounts | None = None
    sub_run: str | None = None
    optional: bool = False
    cleanup: str = ""
    rules: tuple[str, ...] = ()
    members: tuple[Attempt, ...] = ()
    task_group: str = ""
    operator: str = ""
    workers: tuple[str, ...] = ()
    sharing: tuple[str, ...] = ()
    restarted: str = ""


class LogPiece(Struct, frozen=True, kw_only=True):
    """A piece of what one attempt has written to one stream. It contains whole characters.

    `task`, `attempt`: name of the task, and number of the attempt.
    `stream`: `stdout` or `stderr`.
    `offset`, `next`: where the piece begins in its stream, and where the next one does, in bytes.
    `skipped`: number of bytes before this piece that are missing, because the log was too long.
    `note`: why there is no text, for people.
    `at`: when it was written, to about a second, if `timestamps` was asked for and it is known.
    `silent_servers`: names of the servers that do not answer and may have what `note` says is
    missing.
    `missing`: set if `note` reports missing output: `gone` if no node has it any more,
    `unreachable` if a node that may have it does not answer.
    """

    task: str
    attempt: int
    stream: str = "stdout"
    offset: int = 0
    next: int = 0
    text: str = ""
    skipped: int = 0
    note: str = ""
    at: datetime | None = None
    silent_servers: list[str] = []
    missing: str = ""


class LogMatch(Struct, frozen=True, kw_only=True):
    """A line of a log that contains the text.

    `started`: when the attempt started.
    `offset`: where the line's first match is in its stream, in bytes.
    `text`: the line. In a long one, `…` replaces what is far from the match.
    """

    run: str
    workflow: str
    task: str
    attempt: int
    stream: str
    started: datetime
    offset: int
    text: str


class UnsearchedLog(Struct, frozen=True, kw_only=True):
    """A log that couldn't be searched, in whole or in part.

    `is_temporary`: whether a later search may be able to read it.
    """

    run: str
    workflow: str
    task: str
    attempt: int
    stream: str
    reason: str
    is_temporary: bool


class LogSearchPage(Struct, frozen=True, kw_only=True):
    """What up to a second of searching has found, which may be nothing.

    `runs`, `bytes`: how much was searched for this page.
    `next`: None on the last page.
    """

    items: list[LogMatch]
    unsearched: list[UnsearchedLog]
    runs: int
    bytes: int
    next: str | None


class RenderedInput(Struct, frozen=True, kw_only=True):
    """What one template became.

    `field`: such as `shell` or `env.MODE`, or a template field of an Airflow operator.
    `text`: the value, with secrets masked. None if it isn't available.
    `cut`: the number of characters that are missing at the end.
    """

    field: str
    text: str | None
    cut: int = 0


class RenderedInputs(Struct, frozen=True, kw_only=True):
    """What the templates of an attempt became. If there are no `items`, `note` says why."""

    task: str
    attempt: int
    items: list[RenderedInput]
    note: str = ""


class TaskResult(Struct, frozen=True, kw_only=True):
    """The output of a task, with its value if that is small.

    `task`: name of the task.
    `encoding`: `json`, `pickle` or `none`.
    `value`, `inline`: the decoded value, if `inline` is True.
    `size`: size of the encoded output, in bytes.
    `preview`: `type`, `shape`, `columns`, first `rows` and `text` of a pickled output.
    """

    task: str
    state: TaskState
    encoding: str
    value: Any = None
    inline: bool = False
    size: int = 0
    preview: Preview | None = None
