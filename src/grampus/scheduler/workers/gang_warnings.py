"""Corrects the warnings in reports with what only the leader knows about a gang's files."""

from __future__ import annotations

from msgspec import msgpack
from msgspec.structs import replace

from grampus.domain.flow.elements import element_index, task_index
from grampus.domain.run import AttemptState
from grampus.domain.run_warnings import within_limits
from grampus.domain.training.gang_files import UNMATCHED, unmatched_by_all
from grampus.domain.training.outcome import KeptFiles
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.protocol import Report

_MAX_REMEMBERED = 4096
_MEMBERS = """
SELECT a.session, a.n, o.files FROM attempt a LEFT JOIN outcome o USING (run, task, attempt)
WHERE a.run = ? AND a.attempt = ? AND (a.task = ? OR a.task >= ? AND a.task < ?) ORDER BY a.task
"""


class GangWarnings:
    def __init__(self, queries: RunQueries) -> None:
        self._queries = queries
        #: `KeptFiles.left_out` by session and number, for reports that may not be committed yet.
        self._left_out: dict[tuple[int, int], str] = {}

    def settle_unmatched(self, report: Report) -> Report:
        """A pattern is only unmatched if all members say so. The last to report has the warning."""
        if report.files is None or UNMATCHED not in report.files.left_out:
            return report
        if report.state != AttemptState.SUCCEEDED or (found := self._find(report)) is None:
            return report
        run, graph, index, attempt = found
        if index not in graph.gangs or index in graph.helpers:
            return report
        self._left_out[report.session, report.n] = report.files.left_out
        if len(self._left_out) > _MAX_REMEMBERED:
            del self._left_out[next(iter(self._left_out))]
        key = run, attempt, index, element_index(index, 0), element_index(index + 1, 0)
        texts = []
        for session, n, files in self._queries.database.query(_MEMBERS, key):
            committed = msgpack.decode(files, type=KeptFiles).left_out if files else ""
            texts.append(self._left_out.get((session, n), committed))
        warnings = [f"did not keep {line}" for line in unmatched_by_all(texts)]
        warnings += [each for each in report.warnings if not each.endswith(UNMATCHED)]
        return replace(report, warnings=within_limits(warnings))

    def _find(self, report: Report) -> tuple[str, Graph, int, int] | None:
        """Returns the run, its graph, the task's index and the attempt's number."""
        sql = (
            "SELECT a.run, r.workflow, r.version, a.task, a.attempt FROM attempt a"
            " JOIN run r ON r.id = a.run WHERE a.session = ? AND a.n = ?"
        )
        if (row := self._queries.database.one(sql, (report.session, report.n))) is None:
            return None
        run, workflow, version, task, attempt = row
        graph = self._queries.graph(workflow, version)
        return None if graph is None else (run, graph, task_index(task), attempt)
