"""What the final report of an attempt says beyond its state: cause, usage, metrics and files.

These values are part of messages and of a ledger command. Their limits keep a report within the
size of one command.
"""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct

from grampus.domain.process_use import ProcessUse
from grampus.domain.scalars.integers import Count, Int64

#: Why an attempt ended, if not by itself. `asked`: the leader asked for it. `worker`: its worker
#: was stopped or could not start it. `memory`: it ran out of memory. `gpu`: one of its GPUs broke.
#: `stall`: it wrote nothing for too long.
Cause = Literal["", "asked", "worker", "memory", "gpu", "stall"]

#: Maximum number of metrics, and of params, in a summary.
MAX_SUMMARY_NAMES = 50
#: The same for a job or a task with `mlflow`, and the maximum size of the
#: names and texts of each kind in bytes. Any `MAX_SUMMARY_NAMES` of them fit into that.
MAX_JOB_NAMES, MAX_METRIC_BYTES, MAX_PARAM_BYTES = 500, 24_000, 64_000
#: Maximum lengths in characters.
MAX_SUMMARY_NAME, MAX_PARAM_TEXT, MAX_LEFT_OUT = 120, 200, 1_000
#: Maximum number of blobs with the large files of one archive (`storage.split_archive`).
MAX_ARCHIVE_PARTS = 1_000

_Name = Annotated[str, Meta(max_length=MAX_SUMMARY_NAME)]
_ParamText = Annotated[str, Meta(max_length=MAX_PARAM_TEXT)]
#: A reason for a cold start that usually goes away by itself.
FIRST_RUN = "first run of this version here, or it writes to its folder"


class Usage(Struct, frozen=True, array_like=True):
    """What an attempt has used."""

    #: Peak memory in bytes, without the file cache.
    memory: Count = 0
    #: Processor time in ms.
    cpu_time: Count = 0
    #: Its limits in bytes and in thousandths of a processor; 0 if it had none.
    memory_limit: Count = 0
    cpu_limit: Count = 0
    #: How busy its GPUs were on average, in percent; None without GPUs.
    gpu_busy: Count | None = None
    #: Peak memory of its GPUs in bytes.
    gpu_memory: Count = 0


class MetricSummary(Struct, frozen=True, array_like=True):
    """The values of one metric. They can be NaN or infinite."""

    last: float
    least: float
    greatest: float
    #: The step of the last value. None if it counts on from an earlier attempt.
    step: Int64 | None = None
    first_step: Int64 = 0


class Summary(Struct, frozen=True, array_like=True):
    """The metrics and params that an attempt has logged, by name."""

    metrics: Annotated[dict[_Name, MetricSummary], Meta(max_length=MAX_JOB_NAMES)] = {}
    params: Annotated[dict[_Name, _ParamText], Meta(max_length=MAX_JOB_NAMES)] = {}


class KeptFiles(Struct, frozen=True, array_like=True):
    """The files that an attempt has left, as one zip archive."""

    #: Hash of the archive; None if no file was kept.
    blob: Annotated[str, Meta(max_length=64)] | None
    #: Size of the archive in bytes, and the number of files in it.
    size: Count
    count: Count
    #: Which files were left out and why, as text for people.
    left_out: Annotated[str, Meta(max_length=MAX_LEFT_OUT)] = ""


class Transfers(Struct, frozen=True, array_like=True):
    """The bytes that a worker has moved for an attempt, and the ms that this took."""

    fetched: Count = 0
    fetch_time: Count = 0
    uploaded: Count = 0
    #: From the end of its process until all is stored.
    upload_time: Count = 0


def add_transfers(before: Transfers | None, after: Transfers | None) -> Transfers | None:
    if before is None or after is None:
        return before or after
    return Transfers(
        before.fetched + after.fetched,
        before.fetch_time + after.fetch_time,
        before.uploaded + after.uploaded,
        before.upload_time + after.upload_time,
    )


class Outcome(Struct, frozen=True):
    """What the ledger has stored of all this for one attempt."""

    #: A `Cause`, or `preempted`, or `gang` if it was ended because another member had.
    cause: str = ""
    #: True for the member that has caused the end of its gang.
    blamed: bool = False
    usage: Usage | None = None
    summary: Summary | None = None
    files: KeptFiles | None = None
    #: Its container image with the digest, or "".
    image: str = ""
    #: Why it was a cache hit or miss, and for a hit, the run that computed the result.
    cache: str = ""
    cached_from: str = ""
    #: The ms until its Python function was called, if that was slow, and why it started cold.
    startup: int = 0
    cold_reason: str = ""
    #: For a task with `reuse: run`.
    process: ProcessUse | None = None
    transfers: Transfers | None = None
