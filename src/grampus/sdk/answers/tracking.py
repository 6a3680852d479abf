"""What a server says about the metrics and files of tasks."""

from __future__ import annotations

from msgspec import Struct


class MetricValues(Struct, frozen=True):
    """The last, least and greatest value of a metric, and the step of the last one. Values can be
    NaN or infinite."""

    last: float
    least: float
    greatest: float
    step: int | None = None


class MetricRow(Struct, frozen=True, kw_only=True):
    """The metrics of a task, or of one element of a sweep, such as `fit.3`.

    `params`: as text, those of the run, the fields of the element, and those that the task has
        logged through MLflow.
    `via`: the tasks through which the run that you asked for has started this one, if any.
    """

    run: str
    task: str
    state: str
    params: dict[str, str] = {}
    metrics: dict[str, MetricValues] = {}
    via: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        return "/".join((*self.via, self.task))


class TaskFile(Struct, frozen=True):
    """A file that an attempt has kept. `name` is its path in the task's folder."""

    name: str
    size: int


class TaskFiles(Struct, frozen=True, kw_only=True):
    """The files of an attempt. `left_out` has a line for each file that wasn't kept, and why.
    For a gang, `warnings` says which of its members' files are missing."""

    attempt: int
    items: list[TaskFile]
    left_out: list[str] = []
    warnings: list[str] = []
