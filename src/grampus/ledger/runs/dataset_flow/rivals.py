"""Finds the task that keeps a writer from its partitions.

The scheduler keeps writers of whole datasets apart by itself. Whenever one of two writers names
partitions, these rules decide instead.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

from grampus.domain.flow.elements import FIRST_ELEMENT, element_index, task_index
from grampus.ledger.runs.dataset_rows import has_claims, trial_of
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

_ANY_HOLDER = """
SELECT name, part, run, idx FROM partition_claim INDEXED BY partition_claim_held
WHERE name = ? AND trial = ? AND state = 'held' LIMIT 1
"""
_WHOLE_WRITER = """
SELECT name, '', a.run, a.task FROM partition_claim own
CROSS JOIN dataset_writer w USING (name, trial)
CROSS JOIN attempt a ON a.session = w.session AND a.n = w.n
WHERE own.run = ? AND own.idx = ? LIMIT 1
"""
#: SQL for the claims `own` of the task ?1, ?2, and the claims `other` that overlap them,
#: including those on the folders above and below.
OVERLAPPING = """
FROM (
    WITH RECURSIVE mine AS (
        SELECT name, trial, part FROM partition_claim WHERE run = ?1 AND idx = ?2
    ), above AS (
        SELECT name, trial, part, 0 AS is_above FROM mine UNION
        SELECT name, trial, rtrim(rtrim(part, replace(part, '/', '')), '/'), 1 FROM above
        WHERE instr(part, '/')
    )
    SELECT name, trial, part AS first, part AS last FROM mine
    UNION ALL SELECT name, trial, part, part FROM above WHERE is_above
    UNION ALL SELECT name, trial, part || '/', part || '/' || char(0x10ffff) FROM mine
) own CROSS JOIN partition_claim other INDEXED BY partition_claim_by_part
ON other.name = own.name AND other.trial = own.trial AND other.part BETWEEN own.first AND own.last
"""
_SAME_PARTITION = f"""
SELECT other.name, other.part, other.run, other.idx {OVERLAPPING} WHERE {{}} LIMIT 1
"""
_HOLDER = _SAME_PARTITION.format("other.state = 'held'")
_KEEPER = _SAME_PARTITION.format("other.state = 'kept' AND other.run != ?1")
_EARLIER_CALL = _SAME_PARTITION.format(
    "other.state IN ('wanted', 'kept') AND other.run = ?1 AND other.idx >= ?3 AND other.idx < ?2"
)
#: A draft can only be published if nobody else has changed its dataset.
_OUTSIDE_DRAFT = """
SELECT name, other.part, other.run, other.idx FROM (
    SELECT DISTINCT name, trial, line FROM partition_claim
    WHERE run = ? AND idx = ? AND line != trial
) own CROSS JOIN partition_claim other INDEXED BY partition_claim_held USING (name, trial)
WHERE other.state = 'held' AND other.line != own.line LIMIT 1
"""
_EARLIER_OPEN_CALL = """
SELECT idx FROM call WHERE run = ?1 AND idx >= ?3 AND idx < ?4 AND +end_order IS NULL
AND +number < (SELECT number FROM call WHERE run = ?1 AND idx = ?2) ORDER BY idx LIMIT 1
"""
_HAS_TURN = """
WITH RECURSIVE above (id) AS (SELECT ? UNION SELECT owner FROM above CROSS JOIN origin ON run = id)
SELECT 1 FROM above CROSS JOIN dataset_hold ON run = id LIMIT 1
"""


class Rival(NamedTuple):
    #: `drain`: it is writing, and the waiting task needs the whole dataset. `held`: it is writing.
    #: `kept`: it is going to be retried. `earlier`: it is an earlier call of the same run.
    cause: Literal["drain", "held", "kept", "earlier"]
    dataset: str
    #: "" for all.
    partition: str
    run: str
    idx: int


def find_rival(db: Database, run: str, graph: Graph, index: int) -> Rival | None:
    """Returns what a task or element that is ready has to wait for, apart from turns."""
    if not graph.has_datasets or not graph.task(index).writes or not has_claims(db):
        return None
    for name in graph.wholly_written(index):
        if row := db.one(_ANY_HOLDER, (name, trial_of(db, run))):
            return Rival("drain", *row)
    if not graph.partly_written(index):
        return None
    task = run, index
    if row := db.one(_OUTSIDE_DRAFT, task):
        return Rival("drain", *row)
    if row := db.one(_WHOLE_WRITER, task) or db.one(_HOLDER, task):
        return Rival("held", *row)
    # The retry may be waiting for this run's turn.
    if (row := db.one(_KEEPER, task)) and not db.one(_HAS_TURN, (run,)):
        return Rival("kept", *row)
    if graph.is_dynamic and index >= FIRST_ELEMENT:
        return _find_earlier_call(db, run, graph, index)
    return None


def _find_earlier_call(db: Database, run: str, graph: Graph, index: int) -> Rival | None:
    if row := db.one(_EARLIER_CALL, (run, index, element_index(task_index(index), 0))):
        return Rival("earlier", *row)
    for name in graph.partly_written(index):
        for task in graph.usages:
            if name in graph.wholly_written(task):
                calls = element_index(task, 0), element_index(task + 1, 0)
                if call := db.value(_EARLIER_OPEN_CALL, (run, index, *calls)):
                    return Rival("earlier", name, "", run, call)
    return None
