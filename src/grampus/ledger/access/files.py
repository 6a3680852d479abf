"""Finds the blobs that belong to definitions and models with certain names."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from grampus.domain.access.visible import Visible
from grampus.ledger.runs.queries.queries import RunQueries


def find_own_files(queries: RunQueries, hashes: Sequence[str], names: Visible) -> set[str]:
    """Returns those of `hashes` that are the bundle of a definition, or part of a model, with one
    of these names. Call it only if there are users."""
    rows = queries.database.query(
        "SELECT value FROM json_each(?) AS asked WHERE EXISTS"
        f" (SELECT 1 FROM workflow_version v WHERE bundle = asked.value"
        f" AND {names.sql('+name')} AND {names.version_sql('v')})"
        f" OR EXISTS (SELECT 1 FROM model_blob WHERE hash = value AND {names.sql('+model')})",
        (msgspec.json.encode(hashes).decode(),),
    )
    return {hash for (hash,) in rows}
