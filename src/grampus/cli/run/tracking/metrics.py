"""`grampus run metrics`: compares the metrics of tasks, of the elements of a sweep, or of runs."""

from __future__ import annotations

import csv
import math
import sys
from collections.abc import Sequence
from datetime import UTC, datetime
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect, find_run
from grampus.cli.output import csv_text, note, print_json, print_table
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.tracking.metric_lines import json_number
from grampus.domain.training.outcome import MAX_JOB_NAMES, MAX_SUMMARY_NAMES
from grampus.errors import NotFound, UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers.tracking import MetricRow
    from grampus.sdk.client import Client

#: A table without `--metric` has at most so many columns of metrics.
_MAX_COLUMNS = 8


class Value(StrEnum):
    last = "last"
    min = "min"
    max = "max"
    least = "least"
    greatest = "greatest"


#: The API's names for the values. The option accepts these too.
_FIELDS = {Value.last: Value.last, Value.min: Value.least, Value.max: Value.greatest}


class MetricsFormat(StrEnum):
    text = "text"
    json = "json"
    csv = "csv"


def metrics(
    connect: Connect,
    runs: Annotated[
        list[str], typer.Argument(metavar="RUN", help="IDs of runs, unique prefixes, or `last`.")
    ],
    task: Annotated[
        str | None, typer.Option(metavar="NAME", help="Only this task, or its elements.")
    ] = None,
    metric: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Only this metric; repeatable.")
    ] = None,
    value: Annotated[
        Value,
        typer.Option(
            metavar="<last|min|max>", help="Which value of each metric to show and to sort by."
        ),
    ] = Value.last,
    sort: Annotated[
        str | None, typer.Option(metavar="NAME", help="Sort by this metric or param, lowest first.")
    ] = None,
    reverse: Annotated[bool, typer.Option("--reverse", help="Put the highest first.")] = False,
    output: Annotated[
        MetricsFormat, typer.Option("-o", "--output", help="Output format. csv has every point.")
    ] = MetricsFormat.text,
) -> None:
    """Compare the metrics of tasks, sweeps and runs.

    Each task that has logged metrics gets a row, and so does each element of a sweep. The table
    shows the params that differ between the rows.

    \b
    Examples:
      grampus run metrics last --sort val_loss --value min
      grampus run metrics k3v9x2 p7m2qa --task train --sort accuracy --reverse
      grampus run metrics last -o csv > curves.csv
    """
    value = _FIELDS.get(value, value)
    with connect() as client:
        ids = dict.fromkeys(_find(client, text, is_first=not at) for at, text in enumerate(runs))
        rows = [row for id in ids for row in client.metrics(id, task)]
        if sort is not None and rows:
            rows = _sorted(rows, sort, value, reverse)
        elif reverse:
            rows.reverse()
        if output is MetricsFormat.csv:
            _print_points(client, rows, metric)
            return
    names = _metric_names(rows)
    if any(len(row.metrics) == MAX_SUMMARY_NAMES for row in rows):
        note(f"the table may have only {MAX_SUMMARY_NAMES} metrics of a task; -o csv has all")
    for most in {len(row.params) for row in rows} & {MAX_SUMMARY_NAMES, MAX_JOB_NAMES}:
        note(f"the table may have only {most} params of a task; its experiment has all")
    for name in metric or ():
        if rows and name not in names:
            raise UsageError(f"no task has the metric {name!r}{did_you_mean(name, names)}")
    if output is MetricsFormat.json:
        print_json([_as_json(row, metric or names) for row in rows])
    elif not names and len(rows) < 2:
        note('no metrics yet. A task logs them with grampus.log_metric("loss", value, step=step)')
    elif len(rows) == 1:
        _print_one(rows[0], metric or names)
    else:
        shown = metric or sorted(names, key=lambda name: name != sort)[:_MAX_COLUMNS]
        _print_comparison(rows, shown, value, has_runs=len(ids) > 1)
        if not metric and len(names) > len(shown):
            note(f"{len(names) - len(shown)} more metrics: choose with --metric, or use -o json")


def _find(client: Client, text: str, is_first: bool) -> str:
    try:
        return find_run(client, text).id
    except NotFound as error:
        if is_first:
            raise
        raise NotFound(f"{error}. If {text} is a task, write --task {text}") from None


def _metric_names(rows: Sequence[MetricRow]) -> list[str]:
    return list(dict.fromkeys(name for row in rows for name in row.metrics))


def _differing_params(rows: Sequence[MetricRow]) -> list[str]:
    names = dict.fromkeys(name for row in rows for name in row.params)
    return [name for name in names if len({row.params.get(name) for row in rows}) > 1]


def _sorted(rows: list[MetricRow], name: str, value: Value, reverse: bool) -> list[MetricRow]:
    """Rows without that value, or with NaN, come last in both directions."""
    metric_names = _metric_names(rows)
    known = [*metric_names, *dict.fromkeys(param for row in rows for param in row.params)]
    if name not in known:
        listed = did_you_mean(name, known) or f": choose one of {', '.join(known[:20])}"
        raise UsageError(f"--sort: there is no metric or param {name!r}{listed}")

    def key(row: MetricRow) -> tuple[float, str] | None:
        found = row.params.get(name)
        if name in metric_names:
            found = getattr(row.metrics.get(name), value, None)
        try:
            return None if found is None or math.isnan(float(found)) else (float(found), "")
        except ValueError:
            return math.inf, str(found)

    keyed = [(found, row) for row in rows if (found := key(row)) is not None]
    keyed.sort(key=lambda each: each[0], reverse=reverse)
    return [row for _, row in keyed] + [row for row in rows if key(row) is None]


def _text(number: float) -> str:
    return f"{number:.5g}" if math.isfinite(number) else str(json_number(number))


def _print_one(row: MetricRow, names: Sequence[str]) -> None:
    note(f"{row.name} of run {row.run}, {row.state}")
    lines = []
    for name in names:
        each = row.metrics[name]
        step = "" if each.step is None else str(each.step)
        lines.append((name, _text(each.last), _text(each.least), _text(each.greatest), step))
    print_table(("METRIC", "LAST", "MIN", "MAX", "STEP"), lines)


def _print_comparison(
    rows: Sequence[MetricRow], names: Sequence[str], value: Value, has_runs: bool
) -> None:
    params = _differing_params(rows)
    lines = [
        [
            *[row.run] * has_runs,
            row.name,
            row.state,
            *(row.params.get(name, "") for name in params),
            *(_text(getattr(row.metrics[n], value)) if n in row.metrics else "" for n in names),
        ]
        for row in rows
    ]
    print_table([*["RUN"] * has_runs, "TASK", "STATE", *params, *names], lines)


def _as_json(row: MetricRow, names: Sequence[str]) -> dict[str, object]:
    found = {
        name: {
            **{v.value: json_number(getattr(each, v)) for v in _FIELDS.values()},
            "step": each.step,
        }
        for name in names
        if (each := row.metrics.get(name)) is not None
    }
    fields = {name: getattr(row, name) for name in ("run", "task", "via", "state", "params")}
    return fields | {"metrics": found}


def _print_points(client: Client, rows: Sequence[MetricRow], only: Sequence[str] | None) -> None:
    params, writer = _differing_params(rows), csv.writer(sys.stdout, lineterminator="\n")
    own = ("run", "task", "attempt", "metric", "step", "time", "value")
    writer.writerow(
        [*own, *(f"param.{name}" if name in own else csv_text(name) for name in params)]
    )
    for row in rows:
        curves = client.curves(row.run, row.task)
        texts = [csv_text(row.params.get(name, "")) for name in params]
        if row.metrics and not curves:
            note(f"the points of {row.name} were deleted with its logs")
        for name, points in curves.items():
            if not only or name in only:
                metric = csv_text(name)
                writer.writerows(
                    (
                        row.run,
                        row.name,
                        attempt,
                        metric,
                        step,
                        _time(at),
                        json_number(value),
                        *texts,
                    )
                    for step, value, at, attempt in points
                )


def _time(at: int | None) -> str:
    try:
        found = None if at is None else datetime.fromtimestamp(at / 1000, UTC)
    except (ValueError, OverflowError, OSError):
        return ""
    return "" if found is None else found.isoformat(timespec="milliseconds")
