"""Finds the DAGs that an earlier release has deployed for its emulation of Airflow 2."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from grampus.ledger.runs.queries.queries import RunQueries

_SETTINGS = "CAST(v.content AS TEXT), '$.tasks[0].airflow.settings"


def list_emulated(queries: RunQueries, among: Collection[str] | None) -> list[str]:
    """Returns those of these workflows, or of all, whose newest version may be one.

    A definition doesn't say which Airflow its packages have. But only the emulation, and releases
    before 0.4, leave out `assets`."""
    only = "1" if among is None else "w.name IN (SELECT value FROM json_each(?))"
    rows = queries.database.query(
        "SELECT w.name FROM workflow w JOIN workflow_version v USING (name, version)"
        f" WHERE NOT w.deleted AND {only} AND instr(v.content, CAST('airflow' AS BLOB))"
        f" AND json_extract({_SETTINGS}.airflow') = 2"
        f" AND json_extract({_SETTINGS}.assets') IS NULL ORDER BY w.name",
        () if among is None else (msgspec.json.encode(sorted(among)).decode(),),
    )
    return [name for (name,) in rows]
