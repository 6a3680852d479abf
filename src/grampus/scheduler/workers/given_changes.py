"""Decides which changes of earlier tasks an attempt finds in its folder."""

from __future__ import annotations

import msgspec

from grampus.domain.run import EXPIRED_FILES, describe_expired
from grampus.domain.training.folder_changes import MAX_UPSTREAM
from grampus.domain.workflow import Notebook, Python, Score, Shell, Sql, Task
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.work.folder_changes import read_upstream_archives
from grampus.protocol import Report
from grampus.storage.sqlite import Database

_MAX_REMEMBERED = 50_000


class ReportedChanges:
    """The runs for which this server has got a report with changes. Others cost no query."""

    def __init__(self, db: Database) -> None:
        self._db = db
        self._runs: dict[str, None] = {}

    def add(self, report: Report) -> None:
        """Call it before the report is proposed."""
        sql = "SELECT run FROM attempt WHERE session = ? AND n = ?"
        if (run := self._db.value(sql, (report.session, report.n))) is not None:
            self._runs[run] = None
        if len(self._runs) > _MAX_REMEMBERED:
            del self._runs[next(iter(self._runs))]

    def has(self, run: str) -> bool:
        return run in self._runs


def uses_folder(task: Task) -> bool:
    """Airflow's tasks share a home instead."""
    if task.airflow or task.endpoint or task.dynamic == "driver":
        return False
    return isinstance(task.action, Python | Shell | Notebook | Sql | Score)


def read_changes(db: Database, graph: Graph, run: str, index: int) -> tuple[bytes, str]:
    """Returns the content of `Invocation.upstream_changes`, or else why the attempt must fail."""
    archives = read_upstream_archives(db, graph, run, index)
    if len(archives) > MAX_UPSTREAM:
        return b"", (
            f"more than {MAX_UPSTREAM:,} tasks and elements before it have left files in their"
            " folders. List those files in `scratch`, or use `batch`"
        )
    for each in archives:
        if each.hash == EXPIRED_FILES:
            return b"", describe_expired(run, each.task.partition(".")[0])
    return msgspec.msgpack.encode(archives) if archives else b"", ""
