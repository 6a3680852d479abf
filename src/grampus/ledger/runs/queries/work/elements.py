"""Reads the lists, elements and results of tasks with `map`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from grampus.domain.flow.elements import element_index, element_number
from grampus.domain.run import Encoding, TaskState, Value
from grampus.ledger.runs.map_pieces import read_piece
from grampus.ledger.runs.queries.attempt_outcomes import explain_cache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.tasks import implicit_output
from grampus.ledger.runs.views import ElementCounts, ElementView


def map_counts(queries: RunQueries, run: str, index: int) -> ElementCounts | None:
    """Returns the counts of a task with `map`, or None before the list is known."""
    row = queries.database.one(
        "SELECT total, done, failed, open, places FROM map WHERE run = ? AND idx = ?", (run, index)
    )
    return None if row is None else ElementCounts(*row)


def list_elements(
    queries: RunQueries, run: str, task: str, states: Sequence[str], after: int, limit: int
) -> list[ElementView] | None:
    """Returns elements that have started, from the number `after` + 1 on; with `states`, only those
    in one of these states. Returns None if there is no such task with `map`."""
    row = queries.run_inputs(run)
    graph = None if row is None else queries.graph(row[0], row[1])
    index = None if graph is None else graph.index.get(task)
    if graph is None or index is None or index not in graph.maps:
        return None
    chosen = f" AND state IN ({', '.join('?' * len(states))})" if states else ""
    rows = queries.database.query(
        "SELECT idx, state, reason, started, ended, attempt, (SELECT child FROM sub_run s"
        " WHERE s.run = element.run AND s.idx = element.idx) FROM element"
        f" WHERE run = ? AND idx > ? AND idx < ?{chosen} ORDER BY idx LIMIT ?",
        (run, element_index(index, 0) + after, element_index(index + 1, 0), *states, limit),
    )

    def explain(element: int, state: str) -> str:
        is_cached = state == TaskState.SUCCEEDED and graph.task(element).cache
        return explain_cache(queries.database, run, element) if is_cached else ""

    return [
        ElementView(
            name=graph.label(element), number=element_number(element) or 0, state=TaskState(state),
            reason=reason or explain(element, state),
            started=started, ended=ended, attempt=attempt, sub_run=child or "",
        )
        for element, state, reason, started, ended, attempt, child in rows
    ]  # fmt: skip


def small_values(
    queries: RunQueries, run: str, task: str, numbers: Sequence[int], most: int
) -> dict[int, tuple[bytes | None, bytes | None]]:
    """Returns the input and the result of each of these elements as JSON. A value is None if it is
    missing, not JSON, or longer than `most` bytes."""
    row = queries.run_inputs(run)
    graph = None if row is None else queries.graph(row[0], row[1])
    if graph is None:
        return {}
    found = {}
    for number in numbers:
        index = element_index(graph.index[task], number)
        encoding, item = encoded_item(queries, run, index) or ("none", b"")
        result = queries.database.one(
            "SELECT data FROM output WHERE run = ? AND task = ? AND encoding = 'json'"
            " AND size <= ?",
            (run, index, most),
        )
        is_small = encoding == "json" and len(item) <= most
        found[number] = (item if is_small else None, None if result is None else result[0])
    return found


def map_item(queries: RunQueries, run: str, index: int) -> bytes | None:
    """Returns the value of an element that the leader reads, which is always JSON. Returns None if
    the run was deleted."""
    found = encoded_item(queries, run, index)
    return None if found is None else found[1]


def encoded_item(queries: RunQueries, run: str, index: int) -> tuple[Encoding, bytes] | None:
    """Returns the value of an element, or None if the run was deleted."""
    if (found := read_piece(queries.database, run, index)) is None:
        return None
    items, position = found
    if items.startswith(b"{"):
        pickles = msgspec.json.decode(items, type=dict[str, list[msgspec.Raw]])["pickles"]
        return "pickle", msgspec.json.decode(pickles[position], type=bytes)
    return "json", bytes(msgspec.json.decode(items, type=list[msgspec.Raw])[position])


def map_results(queries: RunQueries, run: str, index: int) -> list[Value | None]:
    """Returns the results of all elements in their order; None for failed elements."""
    counts, row = map_counts(queries, run, index), queries.run_inputs(run)
    graph = None if row is None else queries.graph(row[0], row[1])
    assert counts is not None
    assert graph is not None
    found: list[Value | None] = [None] * counts.total
    implicit = implicit_output(graph, index)
    for element, state, encoding, data, blob, size in queries.database.query(
        "SELECT e.idx, e.state, o.encoding, o.data, o.blob, o.size FROM element e"
        " LEFT JOIN output o ON o.run = e.run AND o.task = e.idx"
        " WHERE e.run = ? AND e.idx >= ? AND e.idx < ?",
        (run, element_index(index, 0), element_index(index, counts.total)),
    ):
        number = element_number(element)
        assert number is not None
        if state == TaskState.SUCCEEDED:
            value = implicit if encoding is None else Value(encoding, data, blob, size)
            found[number] = value
    return found


#: The elements that count in this round, with their results or partial outputs (`partial_index`).
_MADE = """
FROM map m JOIN element e ON e.run = m.run AND e.round >= m.since
LEFT JOIN output o ON o.run = e.run
    AND o.task = CASE e.state WHEN 'SUCCEEDED' THEN e.idx ELSE ~e.idx END
WHERE m.run = ? AND m.idx = ? AND e.idx >= ?3 AND e.idx < ?3 + m.total
"""


def map_partials(queries: RunQueries, run: str, index: int) -> list[Value | None]:
    """Returns what the elements have made, in their order: the results of those that succeeded, and
    the partial outputs of the others. Elements that have neither are left out."""
    row = queries.run_inputs(run)
    graph = None if row is None else queries.graph(row[0], row[1])
    assert graph is not None
    implicit = implicit_output(graph, index)
    return [
        implicit if encoding is None else Value(encoding, data, blob, size)
        for state, encoding, data, blob, size in queries.database.query(
            f"SELECT e.state, o.encoding, o.data, o.blob, o.size {_MADE} ORDER BY e.idx",
            (run, index, element_index(index, 0)),
        )
        if state == TaskState.SUCCEEDED or encoding is not None
    ]


class ResultSizes(NamedTuple):
    """Sizes in bytes of the results of a task's elements."""

    total: int
    #: Of those that are in the ledger, of those that are pickled, and of the largest one.
    inline: int
    pickled: int
    largest: int


def map_results_size(queries: RunQueries, run: str, index: int) -> ResultSizes | None:
    """Returns upper bounds for `map_results` and `map_partials`. Returns None if the run does not
    exist any more."""
    if map_counts(queries, run, index) is None:
        return None
    (row,) = queries.database.query(
        "SELECT sum(o.size), sum(o.size * (o.blob IS NULL)), sum(o.size * (o.encoding = 'pickle')),"
        f" max(o.size) {_MADE}",
        (run, index, element_index(index, 0)),
    )
    return ResultSizes(*(size or 0 for size in row))


def old_runs_with_elements(
    queries: RunQueries, before: int, below: int | None, most: int
) -> list[str]:
    """Returns old runs that have more than `most` elements, at most 10. See
    `RunQueries.sizes_of_old_runs`."""
    rows = queries.database.query(
        "SELECT r.id FROM run r WHERE r.ended < ? AND r.seq < coalesce(?, 1 << 62)"
        " AND EXISTS (SELECT 1 FROM element e WHERE e.run = r.id LIMIT 1 OFFSET ?)"
        " ORDER BY r.ended, r.id LIMIT 10",
        (before, below, most),
    )
    return [run for (run,) in rows]


def has_elements(queries: RunQueries, run: str) -> bool:
    """Returns True if a run has elements of lists."""
    return bool(
        queries.database.value("SELECT EXISTS (SELECT 1 FROM element WHERE run = ?)", (run,))
    )
