"""Bodies for what an attempt has used, measured and left."""

from __future__ import annotations

import math
from typing import Any

from pydantic import Field

from grampus.api.schemas.base import Answer
from grampus.domain.training.outcome import MetricSummary, Outcome, Summary


class UsageAnswer(Answer):
    memory: int = Field(description="Peak memory in bytes, without the file cache.")
    cpu_time: int = Field(description="CPU time in ms.")
    memory_limit: int = Field(description="In bytes; 0 without a limit.")
    cpu_limit: int = Field(description="In thousandths of a CPU; 0 without a limit.")
    gpu_busy: int | None = Field(description="How busy its GPUs were on average, in percent.")
    gpu_memory: int = Field(description="Peak memory of its GPUs in bytes.")


class MetricAnswer(Answer):
    """The values of one metric. A value is null if it is NaN or infinite."""

    last: float | None
    least: float | None
    greatest: float | None
    step: int | None = Field(description="The step of the last value.")


class FilesAnswer(Answer):
    count: int
    size: int = Field(description="Size of their archive in bytes.")
    left_out: str = Field(description="Which files were not kept, and why.")


class ProcessAnswer(Answer):
    earlier: list[str] = Field(description="The last 20 steps before it in its process, in order.")
    count: int = Field(description="The number of all steps before it in its process.")
    why_new: str = Field(description="Why it couldn't use an earlier step's process; or empty.")
    why_ended: str = Field(description="Why no later step could use its process; or empty.")


class TransfersAnswer(Answer):
    fetched: int = Field(description="Bytes that its worker fetched for it.")
    fetch_time: int = Field(description="How long it waited for downloads, in ms.")
    uploaded: int = Field(description="Bytes that its worker sent to the servers or the bucket.")
    upload_time: int = Field(description="The ms from its process's end until those were stored.")


def metric_answer(metric: MetricSummary) -> MetricAnswer:
    values = metric.last, metric.least, metric.greatest
    last, least, greatest = (value if math.isfinite(value) else None for value in values)
    return MetricAnswer(last=last, least=least, greatest=greatest, step=metric.step)


def outcome_fields(outcome: Outcome) -> dict[str, Any]:
    """Returns the fields of `AttemptAnswer` that come from the outcome."""
    summary = outcome.summary or Summary()
    return {
        "cause": outcome.cause,
        "blamed": outcome.blamed,
        "usage": outcome.usage and UsageAnswer.of(outcome.usage),
        "metrics": {name: metric_answer(each) for name, each in summary.metrics.items()},
        "params": summary.params,
        "files": outcome.files and FilesAnswer.of(outcome.files),
        "image": outcome.image,
        "cache": outcome.cache,
        "cached_from": outcome.cached_from or None,
        "startup": outcome.startup or None,
        "cold_reason": outcome.cold_reason,
        "process": outcome.process and ProcessAnswer.of(outcome.process),
        "transfers": outcome.transfers and TransfersAnswer.of(outcome.transfers),
    }
