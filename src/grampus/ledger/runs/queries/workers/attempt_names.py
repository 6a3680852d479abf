"""Reads to which runs and tasks the attempts of a worker session belong."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import msgspec

from grampus.ledger.runs.graph_cache import GraphCache
from grampus.storage.sqlite import Database

#: CROSS JOIN fixes the order. Otherwise SQLite reads all attempts of the session, and compares each
#: with all numbers.
_NAMES = """
SELECT a.n, a.run, r.workflow, r.version, a.task, a.attempt, r.created
FROM json_each(?) j CROSS JOIN attempt a ON a.session = ? AND a.n = j.value
CROSS JOIN run r ON r.id = a.run
"""


class AttemptName(NamedTuple):
    run: str
    task: str
    attempt: int
    #: When the run was created, in ms.
    created: int


def read_attempt_names(
    db: Database, graphs: GraphCache, session: int, numbers: Iterable[int]
) -> dict[int, AttemptName]:
    """Returns the names of attempts by their number in the session."""
    found = {}
    numbers_json = msgspec.json.encode(sorted(set(numbers))).decode()
    for n, run, workflow, version, index, attempt, created in db.query(
        _NAMES, (numbers_json, session)
    ):
        graph = graphs.get(db, workflow, version)
        if graph is not None:
            found[n] = AttemptName(run, graph.label(index), attempt, created)
    return found
