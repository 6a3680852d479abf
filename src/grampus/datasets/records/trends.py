"""Sums up outputs over time by version: the mean of numbers, and the shares of frequent labels."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from statistics import fmean
from typing import Any, NamedTuple

from grampus.datasets.records.rows import Row, read_rows
from grampus.datasets.records.segments import Record

INTERVALS, MAX_OUTPUTS, MAX_LABELS = 30, 6, 3
#: Longer lists are embeddings, and longer texts aren't labels.
_MAX_WIDTH, _MAX_LABEL = 4, 60


class Point(NamedTuple):
    #: An interval in wall ms, and the mean of its values.
    start: int
    end: int
    value: float


class Trend(NamedTuple):
    output: str
    version: str
    points: list[Point]


def find_trends(records: Sequence[Record]) -> list[Trend]:
    first = min((each.at for each in records), default=0)
    step = max([1000, *((each.at - first) // INTERVALS + 1 for each in records)])
    columns: defaultdict[str, list[tuple[str, int, Any]]] = defaultdict(list)
    for record in sorted(records, key=lambda each: each.at):
        start = record.at - (record.at - first) % step
        for row in read_rows(record, ()).rows:
            for name, value in _outputs(row):
                version = record.version or f"revision {record.revision}"
                columns[name].append((version, start, value))
    found: dict[str, dict[str, dict[int, list[float]]]] = {}
    for name, cells in columns.items():
        labels = Counter(x for *_, x in cells if type(x) is str and len(x) <= _MAX_LABEL)
        frequent = [label for label, count in labels.most_common(MAX_LABELS) if count > 1]
        for version, start, value in cells:
            numbers = {f"mean of {name}": value}
            if type(value) is str:
                numbers = {f"share of {name} = {each}": value == each for each in frequent}
            for title, number in numbers.items():
                intervals = found.setdefault(title, {}).setdefault(version, {})
                intervals.setdefault(start, []).append(number)
    return [
        Trend(title, version, [Point(at, at + step, fmean(each)) for at, each in intervals.items()])
        for title in list(found)[:MAX_OUTPUTS]
        for version, intervals in found[title].items()
    ]


def _outputs(row: Row) -> Iterator[tuple[str, Any]]:
    for name, value in row.items():
        parts = {name: value}
        if type(value) is list and value and type(value[0]) is dict:  # The best of a ranking.
            parts = {f"{name}[0].{key}": each for key, each in value[0].items()}
        elif type(value) is list and len(value) <= _MAX_WIDTH:
            parts = {f"{name}[{at}]": each for at, each in enumerate(value)}
        for part, each in parts.items() if name.startswith("output") else ():
            if type(each) is str or (isinstance(each, int | float) and abs(each) < 1e300):
                yield part, each
