"""Finds the values that set a trial of a sweep apart from the others."""

from __future__ import annotations

import msgspec

from grampus.domain.flow.elements import FIRST_ELEMENT
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.map_pieces import read_item_json

_NO_PARAMS = (
    "some trials have no params in their experiment, because their elements hold too much data."
    " Pass only the settings in each element, and the data as another argument"
)


def trial_values(tx: RunTransaction, graph: Graph, run: str, index: int, params: bytes) -> bytes:
    """Returns JSON, or nothing if the task is no trial. `params` are those of its run."""
    db = tx.db
    if (item := read_item_json(db, run, index)) is not None:
        if not item:
            add_warning(tx, run, _NO_PARAMS, index=index, counts=False)
        return item
    if preview := db.value("SELECT preview FROM call WHERE run = ? AND idx = ?", (run, index)):
        return msgspec.json.encode({"arguments": preview})
    of_loop = graph.loop_params.get(index, b"")
    if not db.one("SELECT 1 FROM origin WHERE run = ? AND idx >= ?", (run, FIRST_ELEMENT)):
        return of_loop
    # An element has started the run, so its params count too.
    return b"{%b}" % b",".join(filter(None, (params[1:-1], of_loop[1:-1])))
