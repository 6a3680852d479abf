"""Keeps the reports that are still to be sent to a server.

- `Outbox` keeps final reports and repeats each one until a server acknowledges it.
- `StartReports` delays reports of starts. An attempt that ends within `START_REPORT_DELAY_MS` is
  reported once instead of twice. A start is sent once: if it is lost, the final report follows.

Times are wall-clock milliseconds.
"""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.run import FINAL_ATTEMPT
from grampus.protocol import CONTROL_FRAME, Report, Reports
from grampus.worker.core.reports.repetitions import Repetitions

#: How long the report of a start is held back.
START_REPORT_DELAY_MS = 50
MAX_REPORTS_PER_MESSAGE = 500
#: Maximum length of an error text, in characters. So a report with an inline output fits into a
#: control frame.
MAX_ERROR_LENGTH = 4_000


class Outbox:
    """Final reports by attempt number, repeated until they are removed.

    Its size is bounded: each report belongs to an attempt that a server has assigned, and servers
    assign nothing to a worker that does not respond.
    """

    def __init__(self) -> None:
        self._reports: dict[int, Report] = {}
        self._repetitions = Repetitions()

    def __contains__(self, n: int) -> bool:
        return n in self._reports

    def __len__(self) -> int:
        return len(self._reports)

    def numbers(self) -> list[int]:
        return list(self._reports)

    def reports(self) -> dict[int, Report]:
        return dict(self._reports)

    def add(self, report: Report, now: int) -> None:
        """Adds a final report, which is due immediately."""
        assert report.state in FINAL_ATTEMPT
        self._reports[report.n] = report
        self._repetitions.add(report.n, now)

    def remove(self, n: int) -> bool:
        """Removes the report of `n`. Returns False if there is none."""
        self._repetitions.discard(n)
        return self._reports.pop(n, None) is not None

    def make_all_due(self, now: int) -> None:
        """Makes every report due immediately, for example after a new connection."""
        for n in self._reports:
            self._repetitions.add(n, now)

    def collect_due(self, now: int) -> list[Report]:
        """Returns the reports to send now, and schedules their next repetition."""
        return [self._reports[n] for n in self._repetitions.collect_due(now)]

    def next_due(self, now: int) -> int:
        """Returns when the next report is due. There must be one."""
        return self._repetitions.next_due(now)


class StartReports:
    """Attempts that have started and whose start was not reported yet."""

    def __init__(self) -> None:
        #: Time at which the report is due, by attempt number.
        self._due: dict[int, int] = {}

    def __len__(self) -> int:
        return len(self._due)

    def add(self, n: int, now: int) -> None:
        self._due[n] = now + START_REPORT_DELAY_MS

    def make_due(self, n: int, now: int) -> None:
        self._due[n] = now

    def discard(self, n: int) -> None:
        """Removes `n`, if present: its start need not be reported any more."""
        self._due.pop(n, None)

    def pop_due(self, now: int) -> list[int]:
        """Removes and returns the attempts whose start is to be reported now. If the wall clock was
        set back, they are due immediately."""
        due = [n for n, at in self._due.items() if at <= now or at > now + START_REPORT_DELAY_MS]
        for n in due:
            del self._due[n]
        return due

    def next_due(self) -> int:
        """Returns the time of the next report. There must be one."""
        return min(self._due.values())


def split_into_messages(reports: Sequence[Report]) -> list[Reports]:
    """Distributes the reports over as few messages as possible. Each has at most
    `MAX_REPORTS_PER_MESSAGE` reports and fits into a control frame."""
    if len(reports) == 1:
        return [Reports(list(reports))]
    result: list[Reports] = []
    batch: list[Report] = []
    room = 0
    for report in reports:
        size = _size(report)
        if batch and (size > room or len(batch) == MAX_REPORTS_PER_MESSAGE):
            result.append(Reports(batch))
            batch = []
        if not batch:
            room = CONTROL_FRAME - 1_024
        batch.append(report)
        room -= size
    if batch:
        result.append(Reports(batch))
    return result


def shorten_error(error: str) -> str:
    """Cuts out the middle of an error text that is too long, and keeps its beginning and end.
    Escapes lone surrogates, which neither the journal nor a message can contain."""
    error = error.encode("utf-8", "backslashreplace").decode()
    if len(error) <= MAX_ERROR_LENGTH:
        return error
    half = MAX_ERROR_LENGTH // 2 - 3
    return f"{error[:half]} ... {error[-half:]}"


def _size(report: Report) -> int:
    """Returns an upper bound of the encoded size in bytes."""
    size = 160
    for text in (
        report.error,
        report.image,
        report.cold_reason,
        *report.exception,
        *report.warnings,
    ):
        size += 8 + 4 * len(text)
    for value in (report.output, report.partial):
        if value is not None and value.data is not None:
            size += len(value.data)
    if (summary := report.summary) is not None:
        texts = (*summary.metrics, *summary.params, *summary.params.values())
        size += sum(56 + 4 * len(text) for text in texts)
    if (use := report.cache) is not None:
        size += 160 + 4 * len(use.reason) + sum(40 + 4 * len(name) for name in use.key)
    if (process := report.process) is not None:
        size += sum(16 + 4 * len(x) for x in (*process.earlier, process.why_new, process.why_ended))
    if report.files is not None:
        size += 100 + 4 * len(report.files.left_out) + len(report.parts)
    size += len(report.columns)
    size += sum(500 + len(each.changes.data or b"") for each in report.partitioned)
    for change in report.datasets:
        size += 200 + 4 * len(change.dataset) + len(change.blobs)
        if (content := change.content) is not None:
            size += len(content.data or b"") + 4 * len(content.path)
    return size
