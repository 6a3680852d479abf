"""Finds the files that the members of a gang have kept, other than member 0.

A rerun that reuses a gang only copies the row of member 0. The others are read from the run in
which the gang ran.
"""

from __future__ import annotations

from typing import NamedTuple

from msgspec import msgpack

from grampus.domain.flow.elements import element_index
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import EXPIRED_FILES, describe_expired
from grampus.domain.training.outcome import KeptFiles
from grampus.ledger.runs.queries.queries import RunQueries

_MAX_RERUNS = 1_000


class MemberFiles(NamedTuple):
    #: By names such as `train.1`, in the order of the ranks.
    kept: dict[str, KeptFiles]
    #: Why they are no longer available, or "".
    loss: str = ""
    #: Why it is no longer known whether they kept any, or "".
    doubt: str = ""

    @property
    def archives(self) -> dict[str, str]:
        return {member: files.blob for member, files in self.kept.items() if files.blob}


def read_member_files(
    queries: RunQueries, run: str, task: str, attempt: int | None = None
) -> MemberFiles:
    """Reads the latest attempt by default. It finds nothing unless `task` is a whole gang."""
    source, db = run, queries.database
    ended = None
    for _ in range(_MAX_RERUNS):
        inputs = queries.run_inputs(source)
        graph = None if inputs is None else queries.graph(*inputs[:2])
        index = None if graph is None else graph.index.get(task)
        if graph is None or index is None:
            break
        if index not in graph.gangs:
            return MemberFiles({})
        sql = "SELECT attempt, reason, started, ended FROM task_run WHERE run = ? AND idx = ?"
        latest, reason, started, its_end = db.one(sql, (source, index))
        if not (attempt or latest) and started is not None and ReasonCode.REUSED.is_in(reason):
            source, ended = ReasonCode.REUSED.detail(reason), its_end
            continue
        if source != run and its_end != ended:  # The gang has run again there since.
            sql = "SELECT max(attempt) FROM attempt WHERE run = ? AND task = ? AND ended <= ?"
            if (latest := db.value(sql, (source, index, ended))) is None:
                break
        rows = list(db.query(
            "SELECT task, files, hash FROM outcome WHERE run = ? AND task >= ? AND task < ?"
            " AND attempt = ? AND files IS NOT NULL ORDER BY task",
            (source, element_index(index, 0), element_index(index + 1, 0), attempt or latest),
        ))  # fmt: skip
        if any(hash == EXPIRED_FILES for _, _, hash in rows):
            return MemberFiles({}, describe_expired(run, task))
        return MemberFiles({
            graph.label(member): msgpack.decode(files, type=KeptFiles) for member, files, _ in rows
        })  # fmt: skip
    if source == run:
        return MemberFiles({})
    doubt = (
        f"only the files of member 0 of {task} are left. If other members kept any, they were in"
        f" run {source}, which no longer has them. To make them again, run: grampus run retry {run}"
        f" --from {task}"
    )
    return MemberFiles({}, doubt=doubt)
