"""Finds the inputs that `keep` has released."""

from __future__ import annotations

from grampus.domain.run import EXPIRED_FILES
from grampus.storage.sqlite import Database

#: `keep` replaces a result with a pickle that holds the text of `describe_expired`.
_RESULTS = (
    "SELECT task FROM output WHERE run = ? AND encoding = 'pickle'"
    " AND instr(data, CAST(', as its `keep` says.' AS BLOB))"
)
#: Only the latest attempt counts. Files that were taken from another run are attempt 0.
_FILES = (
    "SELECT task FROM outcome o WHERE run = ?1 AND +hash = ?2 AND attempt = coalesce("
    "(SELECT attempt FROM task_run WHERE run = ?1 AND idx = o.task),"
    " (SELECT attempt FROM element WHERE run = ?1 AND idx = o.task), 0)"
)


def read_expired(db: Database, run: str) -> tuple[set[int], set[int]]:
    """Returns the tasks and elements whose results have expired, and those whose files have."""
    results = {index for (index,) in db.query(_RESULTS, (run,))}
    return results, {index for (index,) in db.query(_FILES, (run, EXPIRED_FILES))}
