"""`log_metric` and `log_metrics`: append lines to the file `$GRAMPUS_METRICS`.

No call waits for a server, and a file that can't be written never fails a training. Each write
opens the file anew, so nothing stays open across forks or from one attempt to the next.

Points are thinned by the size of the file: all of them up to `THIN_BYTES`, then one a second for
each name, and half as many after each further `THIN_BYTES`. The first NaN of a name is always
written. Its last, least and greatest values are written when the process or the attempt ends.
"""

from __future__ import annotations

import atexit
import json
import math
import os
import sys
import time
from _thread import RLock
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, SupportsFloat, SupportsIndex

from grampus.domain.tracking.metric_lines import MAX_NAME_LENGTH, MAX_NAMES, RESUMED_FIELD
from grampus.errors import UsageError
from grampus.system.portable import BINARY
from grampus.tasks.reports.run_warnings import warn

VARIABLE = "GRAMPUS_METRICS"
THIN_BYTES = 256 * 1024
#: The time between two points of a name doubles at most this often, to about an hour.
_MAX_DOUBLINGS = 12
_APPEND = os.O_WRONLY | os.O_APPEND | os.O_CREAT | BINARY
_THINNED = (
    "metrics were logged so often that their curves are thinned. The last, min and max"
    " values are kept; to keep every point, log less often"
)

#: Step, wall time in ms, and value.
_Point = tuple[int, int, float]


def log_metric(name: str, value: SupportsFloat, step: SupportsIndex | None = None) -> None:
    """Records one value of a metric, for the curves and tables of the running task.

        for step, batch in enumerate(batches):
            grampus.log_metric("loss", train(batch), step=step)

    `value`: a number, or a NumPy, PyTorch or JAX scalar. NaN and infinity are recorded, too.
    `step`: the position on the curve. By default, it counts the values of this name from 0, and
    goes on counting in an attempt that resumes from a checkpoint.

    Does nothing outside of a task, and in processes whose `RANK`, or else `LOCAL_RANK`, is not 0.
    Raises UsageError for a value that is not a number.
    """
    log_metrics({name: value}, step)


def log_metrics(metrics: Mapping[str, SupportsFloat], step: SupportsIndex | None = None) -> None:
    """Records several metrics at the same step.

        grampus.log_metrics({"val_loss": 0.31, "accuracy": 0.88}, step=epoch)

    See `log_metric`.
    """
    values = {_checked_name(name): _number(name, value) for name, value in metrics.items()}
    whole = None if step is None else _step(step)
    path = os.environ.get(VARIABLE)
    # Lightning gives the processes that it starts only a LOCAL_RANK.
    if path and (os.environ.get("RANK") or os.environ.get("LOCAL_RANK")) in (None, "", "0", "-1"):
        _writer_of(path).add(values, whole)


def flush(path: str | None = None) -> None:
    """Writes the values that thinning has held back, and forgets the steps. `path` selects one
    file."""
    for each in list(_writers) if path is None else [path]:
        if (writer := _writers.pop(each, None)) is not None:
            writer.flush()


class _Curve:
    """What a writer remembers about one name."""

    __slots__ = ("due", "greatest", "has_nan", "held", "key", "last", "least")

    def __init__(self, name: str) -> None:
        self.key = json.dumps(name)
        self.last: _Point = (-1, 0, math.nan)
        self.least: _Point = (0, 0, math.inf)
        self.greatest: _Point = (0, 0, -math.inf)
        self.has_nan = False
        #: Those of the three points that aren't written yet.
        self.held: dict[str, _Point] = {}
        #: The monotonic time in seconds from which it may write again.
        self.due = 0.0

    def add(self, point: _Point, is_written: bool) -> None:
        self.last, kinds = point, ["last"]
        if point[2] < self.least[2]:
            self.least = point
            kinds.append("least")
        if point[2] > self.greatest[2]:
            self.greatest = point
            kinds.append("greatest")
        for kind in kinds:
            if is_written:
                self.held.pop(kind, None)
            else:
                self.held[kind] = point


class MetricWriter:
    """Appends the metrics of one process to a file. Any thread may use it."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._curves: dict[str, _Curve] = {}
        #: Seconds between two points of a name.
        self._interval = 0.0
        #: When to look for names that were held back and have been silent since.
        self._next_look = 0.0
        self._warnings: set[str] = set()
        self._lock = RLock()

    def add(self, values: Mapping[str, float], step: int | None, at: int | None = None) -> None:
        """Records values. `at` is their wall time in ms; by default, now."""
        now, at = time.monotonic(), time.time_ns() // 1_000_000 if at is None else at
        with self._lock:
            due: list[tuple[_Curve, _Point]] = []
            for name, value in values.items():
                if (curve := self._curves.get(name) or self._new_curve(name)) is None:
                    continue
                if step is None and curve.last[0] < 0 and may_resume():
                    self._write(json.dumps({RESUMED_FIELD: name}) + "\n")
                point = (curve.last[0] + 1 if step is None else step, at, value)
                is_written = now >= curve.due
                if not (curve.has_nan or math.isfinite(value)):
                    curve.has_nan = is_written = True
                if "last" in curve.held:
                    self.warn(_THINNED)
                curve.add(point, is_written)
                if is_written:
                    due.append((curve, point))
            if self._interval and now >= self._next_look:
                self._next_look = now + 1
                for curve in self._curves.values():
                    if "last" in curve.held and now >= curve.due:
                        curve.add(curve.last, True)
                        due.append((curve, curve.last))
            if due:
                self._write(_lines(due))
                for curve, _ in due:
                    curve.due = now + self._interval

    def add_fields(self, kind: str, fields: Mapping[str, Any]) -> None:
        """Records `params` or `tags`."""
        if fields:
            self._write(json.dumps({kind: fields}) + "\n")

    def flush(self) -> None:
        """Writes the values that were held back. The last value of a name comes last."""
        with self._lock:
            due: list[tuple[_Curve, _Point]] = []
            for curve in self._curves.values():
                if curve.held:
                    earlier = {point for point in curve.held.values() if point is not curve.last}
                    due += [(curve, point) for point in (*sorted(earlier), curve.last)]
                    curve.held.clear()
            if due:
                self._write("".join(_lines([each]) for each in due))

    def _new_curve(self, name: str) -> _Curve | None:
        if len(self._curves) >= MAX_NAMES:
            self.warn(f"only the first {MAX_NAMES:,} names of metrics are recorded")
            return None
        curve = self._curves[name] = _Curve(name)
        return curve

    def _write(self, text: str) -> None:
        try:
            fd = os.open(self.path, _APPEND, 0o600)
            try:
                os.write(fd, text.encode())
                parts = os.lseek(fd, 0, os.SEEK_CUR) // THIN_BYTES
            finally:
                os.close(fd)
        except OSError as error:
            self.warn(f"metrics can't be written to {self.path}: {error.strerror}")
        else:
            self._interval = float(1 << min(parts - 1, _MAX_DOUBLINGS)) if parts else 0.0

    def warn(self, text: str) -> None:
        """Adds a warning to the run, once."""
        if text not in self._warnings:
            self._warnings.add(text)
            warn(text, self.path)


def may_resume() -> bool:
    """Returns True in a later attempt of a task that has a checkpoint."""
    with suppress(KeyError, OSError):
        is_retry = os.environ["GRAMPUS_ATTEMPT"] != "1"
        return is_retry and bool(os.listdir(os.environ["GRAMPUS_CHECKPOINTS"]))
    return False


def _lines(points: list[tuple[_Curve, _Point]]) -> str:
    """Returns one line for each step and time."""
    fields: dict[tuple[int, int], str] = {}
    for curve, (step, at, value) in points:
        text = repr(value) if math.isfinite(value) else f'"{json.dumps(value)}"'
        fields[step, at] = f"{fields.get((step, at), '')},{curve.key}:{text}"
    return "".join([f'{{"step":{step},"at":{at}{rest}}}\n' for (step, at), rest in fields.items()])


#: By path of the file.
_writers: dict[str, MetricWriter] = {}


def _writer_of(path: str) -> MetricWriter:
    writer = _writers.get(path)
    if writer is None:
        writer = _writers.setdefault(path, MetricWriter(path))
        # A child process of multiprocessing ends without calling the functions of `atexit`.
        if util := sys.modules.get("multiprocessing.util"):
            if sys.modules["multiprocessing"].parent_process() is not None:
                util.Finalize(None, flush, exitpriority=0)
    return writer


def _checked_name(name: object) -> str:
    if not isinstance(name, str) or not 0 < len(name) <= MAX_NAME_LENGTH:
        raise UsageError(
            f"the name of a metric is a text of 1 to {MAX_NAME_LENGTH} characters, not {name!r:.60}"
        )
    if name in ("step", "at"):
        raise UsageError(
            f"a metric can't be called {name!r}: pass the step as step=…, or rename it"
        )
    return name


def _number(name: str, value: Any) -> float:
    if type(value) is float:
        return value
    with suppress(TypeError, ValueError, RuntimeError, OverflowError):
        # `item` also accepts a tensor with a gradient, and an array with one element.
        plain = value.item() if hasattr(value, "item") else value
        if not isinstance(plain, str | bytes):
            return float(plain)
    raise UsageError(f"the value of the metric {name!r} must be one number, not {value!r:.60}")


def _step(step: Any) -> int:
    with suppress(TypeError, ValueError, RuntimeError, OverflowError):
        if int(step) == step:
            return int(step)
    raise UsageError(f"step must be a whole number, not {step!r:.60}")


atexit.register(flush)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_writers.clear)
