"""Computes the params of a repaired run."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from grampus.domain.params import resolve_params
from grampus.domain.schedules.schedule_names import find_schedule
from grampus.domain.schedules.schedule_params import start_params
from grampus.errors import InvalidInput
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import find_window


def repair_params(
    queries: RunQueries, source: str, schedule: str, version: int, given: Mapping[str, Any]
) -> dict[str, Any]:
    """Keeps the values of the run `source`. A param that is new in `version` gets its value for
    that run's window. Raises ValueError."""
    row, window = queries.run_inputs(source), find_window(queries, source)
    if row is None or window is None or (graph := queries.graph(row[0], version)) is None:
        raise ValueError(f"run {source} was deleted")
    declared, earlier = graph.workflow.params, msgspec.json.decode(row[2])
    values = {each.name: earlier[each.name] for each in declared if each.name in earlier}
    values.update(given)
    try:
        if (planned := find_schedule(graph.workflow, schedule)) is None:
            return resolve_params(declared, values, window.scope())
        return start_params(planned, declared, {"tick": window.scope()}, values)
    except InvalidInput as error:
        raise ValueError(str(error)) from error
