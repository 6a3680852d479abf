"""The flights in one SQLite file, for SQL.

Rule: the file is built beside its place and moved there, so that a second try starts afresh and a
reader never sees half a year.
"""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import pandas as pd

from steps.files import replacing

#: The columns that the queries use.
COLUMNS = ("month", "day", "hour", "carrier", "origin", "cancelled", "diverted", "disrupted")


def build(flights: pd.DataFrame, target: Path) -> int:
    """Loads the flights into `target`, and returns how many it has."""
    with replacing(target) as draft, closing(sqlite3.connect(draft)) as database:
        flights[list(COLUMNS)].to_sql("flights", database, index=False)
        (rows,) = database.execute("SELECT count(*) FROM flights").fetchone()
    return int(rows)
