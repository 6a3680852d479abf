"""Reads the arguments that bound calls pass. See `domain.flow.workflow_calls`.

They are read from the caller's run each time, so they live exactly as long as its results do.
"""

from __future__ import annotations

from collections.abc import Collection

import msgspec
from msgspec import Struct

from grampus.domain.flow.elements import ITEM_INPUT, PARAM_INPUT
from grampus.domain.flow.workflow_calls import PASSED, whole_input
from grampus.domain.run import Value
from grampus.domain.templates.references import References
from grampus.domain.values.layout import refusing_pickle
from grampus.domain.values.trailer import Description, encode_trailer
from grampus.domain.workflow import StartWorkflow
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.work.elements import encoded_item
from grampus.ledger.runs.queries.work.task_inputs import input_value

_CALLER = """
SELECT r.id, s.idx, r.workflow, r.version FROM origin o
JOIN sub_run s ON s.run = o.owner AND s.idx = o.idx AND s.child = o.run
JOIN run r ON r.id = s.run WHERE o.run = ?
"""


class _CallParams(Struct, rename={"passed": PASSED}):
    passed: tuple[str, ...] = ()


def passed_names(queries: RunQueries, run: str) -> list[str] | None:
    """Returns the params that were passed to a run, or None unless a bound call has started it."""
    found: str | None = queries.database.value(
        "SELECT passed FROM called_run WHERE run = ?", (run,)
    )
    return None if found is None else found.split()


def passed_inputs(queries: RunQueries, run: str, used: References) -> dict[str, Value]:
    """Returns those arguments of a run that templates use, by the names of their inputs."""
    if not used.params and not used.all_params:
        return {}
    names = [x for x in passed_names(queries, run) or () if used.all_params or x in used.params]
    caller = queries.database.one(_CALLER, (run,)) if names else None
    found = {}
    if caller is not None and (graph := queries.graph(*caller[2:])) is not None:
        found = stored_arguments(queries, caller[0], graph, caller[1], names)
    passed = {name + PARAM_INPUT: found.get(name) or _gone(name) for name in names}
    return large_params(queries, run, used) | passed


def large_params(queries: RunQueries, run: str, used: References) -> dict[str, Value]:
    found, sql = {}, "SELECT name, hash, size FROM large_param WHERE run = ? ORDER BY name"
    for name, blob, size in queries.database.query(sql, (run,)):
        if used.all_params or name in used.params:
            gone = f"the param `{name}` names an event whose run is gone. Send the event again"
            found[name + PARAM_INPUT] = Value("json", None, blob, size) if blob else _failing(gone)
    return found


def stored_arguments(
    queries: RunQueries, run: str, graph: Graph, index: int, only: Collection[str] | None = None
) -> dict[str, Value]:
    """Returns the arguments of the call `index` that can be passed, because each is one value."""
    action = graph.task(index).action
    assert isinstance(action, StartWorkflow)
    found = _of_dynamic_call(queries, run, index) if graph.is_dynamic else {}
    for name, template in action.params.items():
        if (only is None or name in only) and (source := whole_input(template)):
            found[name] = _read_input(queries, run, graph, index, source)
    return {name: x for name, x in found.items() if x is not None and x.encoding != "notebook"}


def _read_input(queries: RunQueries, run: str, graph: Graph, index: int, name: str) -> Value | None:
    if name == ITEM_INPUT:
        item = encoded_item(queries, run, index)
        return None if item is None else Value(*item, None, len(item[1]))
    if name.endswith(PARAM_INPUT):
        return passed_inputs(queries, run, References((name.removesuffix(PARAM_INPUT),))).get(name)
    up = graph.index[name]
    return input_value(queries, run, graph, index, up, queries.task_state(run, up))


def _of_dynamic_call(queries: RunQueries, run: str, index: int) -> dict[str, Value | None]:
    db = queries.database
    row = db.one("SELECT data, inputs FROM call WHERE run = ? AND idx = ?", (run, index))
    if row is None:
        return {}
    try:
        names = msgspec.json.decode(row[0], type=_CallParams).passed
    except (ValueError, RecursionError):
        return {}  # The leader fails the call.
    sql = "SELECT idx FROM call WHERE run = ? AND number = ?"
    return {
        name: queries.value(run, db.value(sql, (run, number)))
        for name, number in zip(names, msgspec.json.decode(row[1]), strict=False)
    }


def _gone(name: str) -> Value:
    return _failing(
        f"the argument `{name}` is gone, because the calling run was deleted or has repeated this"
        " call. Run the calling workflow again"
    )


def _failing(text: str) -> Value:
    """Returns a value that fails whatever reads it."""
    data = refusing_pickle(text) + encode_trailer(Description(expired=text))
    return Value("pickle", data, None, len(data))
