"""Summarizes the metrics of an attempt. The summary is the only part that the ledger stores."""

from __future__ import annotations

import math
import zlib
from collections.abc import Iterable, Iterator
from typing import TypeVar

import msgspec

from grampus.domain.tracking.metric_lines import MAX_NAMES, SYSTEM, Point, StreamReader
from grampus.domain.training.outcome import (
    MAX_JOB_NAMES,
    MAX_METRIC_BYTES,
    MAX_PARAM_BYTES,
    MAX_PARAM_TEXT,
    MAX_SUMMARY_NAME,
    MAX_SUMMARY_NAMES,
    MetricSummary,
    Summary,
)

T = TypeVar("T")


def summarize(
    lines: Iterable[bytes | str], reader: StreamReader | None = None, is_job: bool = False
) -> Summary:
    """Returns the summary of a stream, which has more room with `is_job`.
    The least and greatest values are NaN only if all values are. `reader` collects the rest."""
    reader = reader or StreamReader()
    metrics: dict[str, MetricSummary] = {}
    for name, point in reader.points(lines):
        if name in metrics:
            metrics[name] = _continued(metrics[name], _of_point(point))
        elif _fits(name) and not name.startswith(SYSTEM):
            metrics[name] = _of_point(point)
    for name in reader.continued & metrics.keys():
        metrics[name] = msgspec.structs.replace(metrics[name], step=None)
    params = {name: param_text(value) for name, value in reader.params.items() if _fits(name)}
    most = MAX_JOB_NAMES if is_job else MAX_SUMMARY_NAMES
    return Summary(_chosen(metrics, most, MAX_METRIC_BYTES), _chosen(params, most, MAX_PARAM_BYTES))


def _chosen(values: dict[str, T], most: int, room: int) -> dict[str, T]:
    """Prefers `best_loss` to `trial-7/loss`, so that the parts don't crowd out the result."""
    kept = set()
    for name in sorted(values, key=lambda name: name.count("/"))[:most]:
        value = values[name]
        room -= len(_encoded(name + value if isinstance(value, str) else name))
        if room >= 0:
            kept.add(name)
    return {name: value for name, value in values.items() if name in kept}


def _encoded(text: str) -> bytes:
    return text.encode(errors="surrogatepass")


def find_omissions(reader: StreamReader, summary: Summary) -> Iterator[str]:
    """Yields a warning for each kind of thing in a stream that curves or summary lack."""
    if reader.invalid_lines:
        yield f"skipped {reader.invalid_lines:,} of the lines in $GRAMPUS_METRICS: not JSON objects"
    if reader.skipped_names:
        yield (
            f"has no curve for {_listed(list(reader.skipped_names))}: values must be numbers, and"
            f" an attempt can log {MAX_NAMES:,} metrics"
        )
    missing = [name for name in reader.names if name not in summary.metrics]
    missing += [name for name in reader.params if name not in summary.params]
    if missing:
        yield (
            f"the comparison table lacks {_listed(missing)}: it holds {len(summary.metrics)}"
            f" metrics and {len(summary.params)} params of this task, with names of up to"
            f" {MAX_SUMMARY_NAME} characters. To compare by any name, use `grampus experiment runs`"
        )


def _listed(names: list[str]) -> str:
    shown = ", ".join(name[:MAX_SUMMARY_NAME] for name in names[:3])
    return f"{shown} and {len(names) - 3:,} more" if len(names) > 3 else shown


def join_summaries(attempts: Iterable[Summary]) -> Summary:
    """Returns the summary of a task from those of its attempts, the oldest first. The extremes of
    an earlier attempt count only if the next one didn't begin at the same step again."""
    joined = Summary({}, {})
    for summary in attempts:
        joined.params.update(summary.params)
        for name, new in summary.metrics.items():
            old = joined.metrics.get(name)
            is_resumed = old is not None and (new.step is None or old.first_step < new.first_step)
            joined.metrics[name] = _continued(old, new) if old and is_resumed else new
    return joined


def _of_point(point: Point) -> MetricSummary:
    return MetricSummary(point.value, point.value, point.value, point.step, point.step)


def _continued(old: MetricSummary, new: MetricSummary) -> MetricSummary:
    return MetricSummary(
        new.last,
        new.least if new.least < old.least or math.isnan(old.least) else old.least,
        new.greatest if new.greatest > old.greatest or math.isnan(old.greatest) else old.greatest,
        new.step,
        min(old.first_step, new.first_step),
    )


def _fits(name: str) -> bool:
    return len(name) <= MAX_SUMMARY_NAME


def param_text(value: object) -> str:
    """Returns the value of a param as a short text. A checksum stands for what is cut off, so
    that values which differ only there still differ."""
    text = value if isinstance(value, str) else msgspec.json.encode(value).decode()
    if len(text) <= MAX_PARAM_TEXT:
        return text
    end = f"… ({zlib.crc32(_encoded(text)):08x})"
    return text[: MAX_PARAM_TEXT - len(end)] + end
