"""Fails the attempt whose unlisted files take its run over the limit.

A worker only knows its own attempts, so the leader adds them up. A new leader starts from the
ledger, which doesn't have that size for the tasks that also have `files`.
"""

from __future__ import annotations

from collections import OrderedDict

from msgspec import msgpack
from msgspec.structs import replace

from grampus.domain.run import OUTPUT_NOT_KEPT, AttemptState
from grampus.domain.training.job_files import splits_files
from grampus.domain.training.outcome import KeptFiles
from grampus.domain.training.unlisted_files import CURE, MAX_UNLISTED_BYTES, OVER_LIMIT
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.protocol import Report

_MAX_REMEMBERED = 50_000


class UnlistedTotals:
    def __init__(self, queries: RunQueries) -> None:
        self._queries = queries
        self._totals: OrderedDict[str, int] = OrderedDict()
        #: Whether a report has fit, by session and number, because workers repeat them.
        self._verdicts: OrderedDict[tuple[int, int], bool] = OrderedDict()

    def check(self, report: Report) -> Report:
        """Returns a report that has unlisted files, or its failure if they don't fit."""
        key = report.session, report.n
        if key not in self._verdicts:
            self._verdicts[key] = self._add(report)
        fits = self._verdicts[key]
        for remembered in (self._totals, self._verdicts):
            if len(remembered) > _MAX_REMEMBERED:
                remembered.popitem(last=False)
        if fits or report.state != AttemptState.SUCCEEDED:
            return report
        has_listed = report.files is not None and report.files.size > report.unlisted
        return replace(
            report,
            state=AttemptState.FAILED,
            error=f"could not keep the files that it left in its folder: {OVER_LIMIT}. {CURE}",
            exception=(OUTPUT_NOT_KEPT,),
            output=None,
            columns=b"",
            files=report.files if has_listed else None,
        )

    def _add(self, report: Report) -> bool:
        sql = "SELECT run FROM attempt WHERE session = ? AND n = ?"
        if (run := self._queries.database.value(sql, (report.session, report.n))) is None:
            return True
        total = self._totals.pop(run) if run in self._totals else self._read_total(run)
        fits = total + report.unlisted <= MAX_UNLISTED_BYTES
        self._totals[run] = total + report.unlisted if fits else total
        return fits

    def _read_total(self, run: str) -> int:
        inputs = self._queries.run_inputs(run)
        if inputs is None or (graph := self._queries.graph(*inputs[:2])) is None:
            return 0
        sql = "SELECT task, files FROM outcome WHERE run = ? AND hash IS NOT NULL AND attempt > 0"
        return sum(
            msgpack.decode(files, type=KeptFiles).size
            for index, files in self._queries.database.query(sql, (run,))
            if not (graph.task(index).files or splits_files(graph.task(index)))
        )
