"""Operations that read the metrics and the kept files of tasks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import BinaryIO
from urllib.parse import quote

from msgspec import Struct

from grampus.domain.tracking.metric_lines import Point, join_attempts
from grampus.domain.tracking.summary import join_summaries, summarize
from grampus.errors import Refused, ServerUnreachable
from grampus.http_client.connections import ExchangeFailed
from grampus.http_client.transport import DOWNLOAD_TIMEOUT_S
from grampus.sdk.answers.tracking import MetricRow, MetricValues, TaskFiles
from grampus.sdk.http.documents import API
from grampus.sdk.http.naming import AnyRun, run_segment, segment
from grampus.sdk.operations.outputs import OutputOperations


class _Values(Struct):
    last: float | str
    least: float | str
    greatest: float | str
    step: int | None


class _Row(Struct):
    task: str
    state: str
    params: dict[str, str]
    metrics: dict[str, _Values]
    complete: bool
    sub_run: str | None


class _Page(Struct):
    run: str
    params: dict[str, str]
    items: list[_Row]
    next: str | None


class TrackingOperations(OutputOperations):
    """Metrics and files of tasks."""

    def metrics(self, run: AnyRun, task: str | None = None) -> list[MetricRow]:
        """Returns a row for each task that has logged metrics, and for each element of a sweep.

            best = min(client.metrics(run, "fit"), key=lambda row: row.metrics["val_loss"].last)

        Running tasks have their values so far. Runs that the tasks have started are included.
        `task`: only this task, or its elements.
        """
        return list(self._metric_rows(run_segment(run), task, (), {}))

    def curves(self, run: AnyRun, task: str) -> dict[str, list[Point]]:
        """Returns every point of each metric for a task or element, ordered by step.

        A point has `step`, `value`, `at` (ms since 1970) and `attempt`. If a later attempt repeated
        a step, its point wins. Curves are kept as long as logs. Raises Refused if they are
        currently unavailable.
        """
        return join_attempts(self._metric_streams(run, task))

    def files(self, run: AnyRun, task: str, *, attempt: int | None = None) -> TaskFiles:
        """Lists the files that a task kept with its `files` option.

        `attempt`: the attempt number, starting at 1. Default: the last attempt that kept any files.
        """
        return self._api.get(files_path(run, task), TaskFiles, {"attempt": attempt})

    def read_file(self, run: AnyRun, task: str, name: str, *, attempt: int | None = None) -> bytes:
        """Returns the content of one of the `files` of a task."""
        path = f"{API}{files_path(run, task)}/{quote(name, safe='')}"
        return self._transport.request("GET", path, query={"attempt": attempt}).content

    def download_file(
        self, run: AnyRun, task: str, name: str, out: BinaryIO, *, attempt: int | None = None
    ) -> None:
        """Writes one of the `files` of a task to `out`, without loading it into memory."""
        path, query = f"{API}{files_path(run, task)}/{quote(name, safe='')}", {"attempt": attempt}
        try:
            with self._transport.stream(path, query=query, read_timeout=DOWNLOAD_TIMEOUT_S) as body:
                out.writelines(body.iter_bytes())
        except ExchangeFailed as error:
            raise ServerUnreachable(f"the download of {name} was interrupted: {error}") from error

    def _metric_rows(
        self, run: str, task: str | None, via: tuple[str, ...], inherited: dict[str, str]
    ) -> Iterator[MetricRow]:
        cursor: str | None = None
        while True:
            page = self._api.get(f"/runs/{run}/metrics", _Page, {"task": task, "cursor": cursor})
            for row in page.items:
                params = inherited | page.params | row.params
                if row.sub_run:
                    yield from self._metric_rows(row.sub_run, None, (*via, row.task), row.params)
                    continue
                metrics = {
                    name: MetricValues(
                        float(each.last), float(each.least), float(each.greatest), each.step
                    )
                    for name, each in row.metrics.items()
                }
                if not row.complete:
                    self._add_unreported(page.run, row.task, metrics, params)
                if metrics or task is not None or row.complete:
                    yield MetricRow(
                        run=page.run, task=row.task, state=row.state, params=params,
                        metrics=metrics, via=via,
                    )  # fmt: skip
            if (cursor := page.next) is None:
                return

    def _add_unreported(
        self, run: str, task: str, metrics: dict[str, MetricValues], params: dict[str, str]
    ) -> None:
        """Adds the values of attempts that are running or were lost, as far as they can be read."""
        streams = self._metric_streams(run, task, may_miss=True)
        summary = join_summaries(map(summarize, streams.values()))
        params |= summary.params
        for name, each in summary.metrics.items():
            metrics[name] = MetricValues(each.last, each.least, each.greatest, each.step)

    def _metric_streams(
        self, run: AnyRun, task: str, *, may_miss: bool = False
    ) -> dict[int, list[str]]:
        """Returns the lines of each attempt, the oldest first."""
        texts: dict[int, list[str]] = {}
        missing = ""
        for piece in self.logs(run, task, stream="metrics"):
            missing = missing or (piece.note if piece.missing == "unreachable" else "")
            # After a gap, the rest of a line must not complete the line before the gap.
            texts.setdefault(piece.attempt, []).append("\n" * bool(piece.skipped) + piece.text)
        found = {attempt: "".join(texts[attempt]).split("\n") for attempt in sorted(texts)}
        if missing and not may_miss and not any(map(any, found.values())):
            raise Refused(f"the metrics of {task} can't be read: {missing}")
        return found


def files_path(run: AnyRun, task: str) -> str:
    return f"/runs/{run_segment(run)}/tasks/{segment(task)}/files"
