"""Reads what earlier tasks, and the previous run, have changed in their folders."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import msgspec

from grampus.domain.flow.elements import FIRST_ELEMENT, element_index, task_index
from grampus.domain.run import EXPIRED_FILES
from grampus.domain.training.folder_changes import MAX_UPSTREAM, UpstreamArchive, describe_outdated
from grampus.domain.training.outcome import MAX_PUBLISHED_CHANGES, KeptFiles
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

#: The index, hash and `KeptFiles` of a task or element.
_Row = tuple[int, str, bytes]
_OF_TASKS = """
SELECT o.task, o.hash, o.files FROM outcome o CROSS JOIN task_run t
ON t.run = o.run AND t.idx = o.task AND t.attempt = o.attempt AND t.state = 'SUCCEEDED'
WHERE o.run = ? AND o.task < ? AND o.hash IS NOT NULL
"""
#: The elements of a reused `map` have no rows of their own.
_OF_ELEMENTS = """
SELECT o.task, o.hash, o.files FROM outcome o
LEFT JOIN element e ON e.run = o.run AND e.idx = o.task
WHERE o.run = ? AND o.task >= ? AND o.task < ? AND o.hash IS NOT NULL
AND o.attempt = coalesce(e.attempt, 0) AND coalesce(e.state, 'SUCCEEDED') = 'SUCCEEDED'
ORDER BY o.task
"""
_OF_CALLS = """
SELECT c.number, c.end_order, o.task, o.hash, o.files FROM outcome o
CROSS JOIN element e ON e.run = o.run AND e.idx = o.task AND e.attempt = o.attempt
CROSS JOIN call c ON c.run = o.run AND c.idx = o.task
WHERE o.run = ? AND o.hash IS NOT NULL AND e.state = 'SUCCEEDED' AND c.end_order IS NOT NULL
ORDER BY c.end_order
"""
_PREVIOUS_RUN = """
SELECT id, version FROM run WHERE workflow = ? AND state = 'SUCCEEDED'
AND seq < (SELECT seq FROM run WHERE id = ?) ORDER BY seq DESC LIMIT 1
"""
_decode = msgspec.msgpack.Decoder(KeptFiles).decode


def may_have_archives(db: Database, run: str) -> bool:
    """Returns False if a run can only get any from reports that are still to come."""
    sql = (
        "SELECT EXISTS (SELECT 1 FROM outcome WHERE run = ?1 AND hash IS NOT NULL)"
        " OR EXISTS (SELECT 1 FROM rerun WHERE run = ?1)"
    )
    return bool(db.value(sql, (run,)))


def read_upstream_archives(
    db: Database, graph: Graph, run: str, index: int
) -> list[UpstreamArchive]:
    """Returns the archives with changes of all that a task waits for, directly or not, in an order
    in which they could have run. It stops at one more than `MAX_UPSTREAM`."""
    rows: Iterable[_Row] = ()
    if graph.task(index).dynamic == "called":
        rows = _rows_of_calls(db, run, index)
    elif graph.upstream[task_index(index)]:
        rows = _rows_of_tasks(db, graph, run, task_index(index))
    found = []
    for each, hash, encoded in rows:
        files = _decode(encoded)
        if files.changes is not None or hash == EXPIRED_FILES:
            found.append(UpstreamArchive(graph.label(each), hash, files.size, files.changes or b""))
        if len(found) > MAX_UPSTREAM:
            break
    return found


def _rows_of_tasks(db: Database, graph: Graph, run: str, index: int) -> Iterator[_Row]:
    rows: dict[int, list[_Row]] = {x[0]: [x] for x in db.query(_OF_TASKS, (run, FIRST_ELEMENT))}
    if not (rows or graph.maps):
        return
    ancestors = graph.ancestors
    for each in graph.maps:
        if ancestors[index] >> each & 1:
            span = element_index(each, 0), element_index(each + 1, 0)
            rows[each] = list(db.query(_OF_ELEMENTS, (run, *span)))
    # A task has more ancestors than any that it waits for.
    for each in sorted(rows, key=lambda each: (ancestors[each].bit_count(), each)):
        if ancestors[index] >> each & 1:
            yield from rows[each]


def _rows_of_calls(db: Database, run: str, index: int) -> list[_Row]:
    """A call follows those whose ends the function had seen, and those whose results it gets."""
    if not (rows := list(db.query(_OF_CALLS, (run,)))):
        return []
    sql = "SELECT number, made_after FROM call WHERE run = ? AND idx = ?"
    number, made_after = db.one(sql, (run, index)) or (0, 0)
    awaited, todo = set[int](), [number]
    while todo:
        inputs = db.value("SELECT inputs FROM call WHERE run = ? AND number = ?", (run, todo.pop()))
        new = set(msgspec.json.decode(inputs or b"[]")) - awaited
        awaited |= new
        todo += new
    return [row[2:] for row in rows if row[1] < made_after or row[0] in awaited]


def read_outdated_files(db: Database, workflow: str, version: int, run: str) -> dict[str, str]:
    """Returns the published files that the previous successful run has changed, each with the
    reason not to read it. It finds none if that run had another version."""
    row = db.one(_PREVIOUS_RUN, (workflow, run))
    if row is None or row[1] != version:
        return {}
    sql = "SELECT files FROM outcome WHERE run = ? AND hash IS NOT NULL ORDER BY task LIMIT ?"
    rows = db.query(sql, (row[0], MAX_UPSTREAM))
    names = sorted({name for (files,) in rows for name in _decode(files).published})
    return dict.fromkeys(names[:MAX_PUBLISHED_CHANGES], describe_outdated(row[0]))
