"""Reads whose turn it is at a dataset, and who has to wait for that."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.flow.elements import task_index
from grampus.ledger.runs.dataset_flow.inputs import END, read_levels
from grampus.ledger.runs.dataset_flow.ordering import FindGraph, read_ordering
from grampus.ledger.runs.dataset_flow.rivals import find_rival
from grampus.ledger.runs.dataset_rows import trial_of
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

#: A run writes within the turns of its parents. It also shares those of the runs whose tasks have
#: started it, unless they are atomic. A run that has ended has its rows until the command is over.
_OTHER_HOLDERS = """
WITH RECURSIVE above (id, is_parent) AS (
    SELECT ?1, 1 UNION SELECT owner, is_parent FROM above CROSS JOIN origin ON run = id
    UNION SELECT sender, 0 FROM above CROSS JOIN started_run ON run = id
)
SELECT run FROM dataset_hold WHERE name = ?2 AND trial = ?3 AND run NOT IN (
    SELECT id FROM above WHERE is_parent OR NOT EXISTS (SELECT 1 FROM atomic_run WHERE run = id)
) AND (SELECT ended FROM run WHERE id = dataset_hold.run) IS NULL ORDER BY run
"""


def other_holders(db: Database, run: str, name: str) -> list[str]:
    """Returns the runs whose turn keeps `run` from writing. It is "" for a user."""
    return [holder for (holder,) in db.query(_OTHER_HOLDERS, (run, name, trial_of(db, run)))]


def held_by(db: Database, run: str) -> set[str]:
    return {name for (name,) in db.query("SELECT name FROM dataset_hold WHERE run = ?", (run,))}


class Hold(NamedTuple):
    name: str
    run: str


class Turns:
    """Remembers its answers, so it is only valid until a turn begins or ends."""

    def __init__(self, db: Database, find_graph: FindGraph) -> None:
        self._db, self._find_graph = db, find_graph
        self._blockers: dict[tuple[str, int], list[Hold]] = {}

    def repeated_by(self, run: str) -> dict[str, list[str]]:
        """Returns the datasets that a run, and each of its parents, may write more than once."""
        return {
            level.run: ordering.repeated
            for level in read_levels(self._db, self._find_graph, run, END)
            if (ordering := read_ordering(self._db, level.graph, level.run))
        }

    def taken_by(self, run: str, graph: Graph, index: int) -> list[Hold]:
        """Returns the turns that begin with a writer. A run takes all of its turns together."""
        holds = []
        for holder, names in self.repeated_by(run).items():
            lacking = set(names) - held_by(self._db, holder)
            if not lacking.isdisjoint(graph.task(index).writes):
                holds += [Hold(name, holder) for name in sorted(lacking)]
        return holds

    def blockers(self, run: str, graph: Graph, index: int) -> list[Hold]:
        """Returns the turns that have to end before a task or element can start."""
        if not graph.has_datasets or not graph.task(index).writes:
            return []
        key = run, task_index(index)
        if key not in self._blockers:
            self._blockers[key] = self._read_blockers(run, graph, index)
        return self._blockers[key]

    def holds_back(self, run: str, graph: Graph, index: int) -> bool:
        """Returns True if a ready task has to stay out of the scheduler's queue."""
        return bool(self.blockers(run, graph, index) or find_rival(self._db, run, graph, index))

    def _read_blockers(self, run: str, graph: Graph, index: int) -> list[Hold]:
        if read_ordering(self._db, graph, run) is None:
            return []
        taken = self.taken_by(run, graph, index)
        return [
            Hold(name, holder)
            for name in sorted({*graph.task(index).writes, *(each.name for each in taken)})
            for holder in other_holders(self._db, run, name)
        ]
