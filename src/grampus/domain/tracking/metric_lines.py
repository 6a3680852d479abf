"""Reads the metrics stream of an attempt, and joins the streams of several attempts to curves.

Each line is a JSON object such as `{"step": 7, "at": 1795000000000, "loss": 0.3}`. `step` and `at`
are optional. "NaN", "Infinity" and "-Infinity" count as numbers, with or without quotes. `params`
and `tags` may hold objects. Any program can write lines, so whatever doesn't fit is skipped.
`console/src/tracking/curves.ts` follows the same rules.
"""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

import msgspec

from grampus.domain.tracking.stored_paths import STORED_FIELD

#: Maximum number of names in an attempt, and maximum length of a name.
MAX_NAMES, MAX_NAME_LENGTH = 10_000, 250
#: The console charts only the first names.
MAX_CHARTS = 200
#: Names of the worker's own samples begin with this.
SYSTEM = "system/"
#: A line with text in this field is a warning for the run.
WARNING_FIELD = "warning"
#: A line with text in this field says that data is lost, which fails the attempt at its end.
LOSS_FIELD = "lost_data"
#: A line with this field has the state of a generator from which the task has drawn, and the loss
#: if another task of the run has done the same.
DRAWN_FIELD = "drawn_from"
#: A line with this field takes back the warning with the same text.
WITHDRAWN_FIELD = "withdrawn_warning"
#: A line with this field lists paths in the result, each as returned and as an absolute path.
RETURNED_FIELD = "returned_paths"
#: A line with this field has the attempt's rendered inputs.
RENDERED_FIELD = "rendered_inputs"
#: A line with this field says that the task has read its tick, and names the field of `context()`.
TICK_FIELD = "read_tick"
#: A line with this field says that the task has read `context().params`.
PARAMS_FIELD = "read_params"
#: A line with this field says that the attempt resumes from a checkpoint, so that steps which are
#: only counted follow those of earlier attempts. Its value is the name of such a metric, or true
#: for all whose first line has no step.
RESUMED_FIELD = "resumed_metrics"
_MAX_REMARKS, _MAX_STORED = 1_000, 100_000
_NOT_FINITE = ("NaN", "Infinity", "-Infinity")
_MAX_WHOLE = 2**53
_decode = msgspec.json.Decoder().decode


class Point(NamedTuple):
    """One value of a metric."""

    step: int
    value: float
    #: When it was logged, in ms since 1970. None if its line doesn't say.
    at: int | None
    attempt: int


class StreamReader:
    """Reads the lines of one attempt, and collects its params and tags on the way."""

    def __init__(self, attempt: int = 1) -> None:
        self._attempt = attempt
        #: The last step of each name. A line without a step gets the next one.
        self._steps: dict[str, int] = {}
        self._is_resumed = False
        #: The names whose steps count from the end of the earlier attempts' curve.
        self.continued: set[str] = set()
        self.params: dict[str, Any] = {}
        self.tags: dict[str, Any] = {}
        self.warnings: dict[str, None] = {}
        self.losses: dict[str, None] = {}
        self.drawn: dict[str, str] = {}
        self.returned_paths: dict[str, str] = {}
        self.stored_paths: dict[str, int] = {}
        #: `tick_start` if the task has read that, otherwise `tick` or "".
        self.read_tick = ""
        self.read_params = False
        #: How many lines were not JSON objects, and the first names that gave no point.
        self.invalid_lines = 0
        self.skipped_names: dict[str, None] = {}

    def points(self, lines: Iterable[bytes | str]) -> Iterator[tuple[str, Point]]:
        """Yields each value with its name."""
        steps = self._steps
        for line in lines:
            fields = _object_of(line)
            if not fields and line.strip() not in (b"", "", b"{}", "{}"):
                self.invalid_lines += 1
            step, at = _whole(fields.pop("step", None)), _whole(fields.pop("at", None))
            for name, given in fields.items():
                value = number_of(given)
                if value is None:
                    self._read_other(name, given)
                elif name in steps or (len(steps) < MAX_NAMES and _is_name(name)):
                    if self._is_resumed and step is None and name not in steps:
                        self.continued.add(name)
                    steps[name] = steps.get(name, -1) + 1 if step is None else step
                    yield name, Point(steps[name], value, at, self._attempt)
                elif len(self.skipped_names) < _MAX_REMARKS and not name.startswith(SYSTEM):
                    self.skipped_names[name] = None

    def curves(
        self, lines: Iterable[bytes | str], last_step: Callable[[str], int]
    ) -> dict[str, list[Point]]:
        """Returns the points of each name, in the order of their steps. `last_step` returns where
        the earlier attempts' curve ends, or -1."""
        curves: dict[str, list[Point]] = {}
        for name, point in self.points(lines):
            curves.setdefault(name, []).append(point)
        for name, points in curves.items():
            points.sort(key=lambda point: point.step)
            if name in self.continued and not name.startswith(SYSTEM):
                first = last_step(name) + 1
                points[:] = [point._replace(step=first + point.step) for point in points]
        return curves

    def _read_other(self, name: str, given: object) -> None:
        if name in ("params", "tags") and isinstance(given, dict):
            getattr(self, name).update(given)
        elif name == RETURNED_FIELD and isinstance(given, dict):
            self.returned_paths = {key: str(path) for key, path in given.items()}
        elif name == DRAWN_FIELD and isinstance(given, dict):
            self.drawn = {state[:100]: str(text) for state, text in list(given.items())[:1]}
        elif name == STORED_FIELD and isinstance(given, dict):
            if len(self.stored_paths) < _MAX_STORED:
                self.stored_paths |= {x: at for x, at in given.items() if isinstance(at, int)}
        elif name == WARNING_FIELD and isinstance(given, str):
            if len(self.warnings) < _MAX_REMARKS:
                self.warnings[given] = None
        elif name == LOSS_FIELD and isinstance(given, str):
            if len(self.losses) < _MAX_REMARKS:
                self.losses[given] = None
        elif name == WITHDRAWN_FIELD and isinstance(given, str):
            self.warnings.pop(given, None)
        elif name == RESUMED_FIELD and given is True:
            self._is_resumed = True
        elif name == RESUMED_FIELD and isinstance(given, str):
            if len(self.continued) < MAX_NAMES:
                self.continued.add(given)
        elif name == TICK_FIELD and given in ("tick", "tick_start"):
            self.read_tick = max(self.read_tick, str(given))
        elif name == PARAMS_FIELD and given == "params":
            self.read_params = True
        elif name == RENDERED_FIELD and isinstance(given, list):
            return
        elif given is not None and len(self.skipped_names) < _MAX_REMARKS:
            self.skipped_names[name] = None

    @property
    def names(self) -> list[str]:
        """The names of the metrics that the task itself has logged."""
        return [name for name in self._steps if not name.startswith(SYSTEM)]


def join_attempts(
    streams: Mapping[int, Iterable[bytes | str]], earlier: Mapping[str, list[Point]] | None = None
) -> dict[str, list[Point]]:
    """Returns the curve of each name, in the order of its steps. `streams` has the lines of each
    attempt, the oldest first, and `earlier` the curves before them.

    An attempt that goes back to an earlier step replaces what came after that step."""
    curves = dict(earlier or {})

    def last_step(name: str) -> int:
        return curves[name][-1].step if name in curves else -1

    for attempt, lines in streams.items():
        for name, new in StreamReader(attempt).curves(lines, last_step).items():
            old = curves.get(name, [])
            if not name.startswith(SYSTEM):
                old = [point for point in old if point.step < new[0].step]
            curves[name] = old + new
    return curves


def number_of(value: object) -> float | None:
    """Returns the number that a JSON value stands for, or None."""
    if type(value) is float:
        return value
    if type(value) is int:
        return float(value) if value.bit_length() < 1024 else None
    return float(value) if isinstance(value, str) and value in _NOT_FINITE else None


def json_number(value: float) -> float | str:
    """Returns a number as JSON can hold it."""
    return value if math.isfinite(value) else json.dumps(value)


def _object_of(line: bytes | str) -> dict[str, Any]:
    if not line or line.rstrip()[-1:] not in (b"}", "}"):
        return {}
    try:
        try:
            found = _decode(line)
        except msgspec.DecodeError:
            found = json.loads(line)  # This one is slower, but accepts NaN without quotes.
            msgspec.json.encode(found)  # It also accepts text that can't be encoded again.
    except (ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}


def _whole(value: object) -> int | None:
    number = number_of(value)
    return int(number) if number is not None and abs(number) < _MAX_WHOLE else None


def _is_name(name: str) -> bool:
    return 0 < len(name) <= MAX_NAME_LENGTH
