"""The flights in one SQLite file, for SQL.

The file is in a dataset, so a second try starts afresh and a reader never sees half a year.
"""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import pandas as pd

#: The columns that the queries use.
COLUMNS = ("month", "day", "hour", "carrier", "origin", "cancelled", "diverted", "disrupted")


def build(flights: pd.DataFrame, target: Path) -> int:
    """Loads the flights into `target`, and returns how many it has."""
    with closing(sqlite3.connect(target)) as database:
        flights[list(COLUMNS)].to_sql("flights", database, index=False, if_exists="replace")
        (rows,) = database.execute("SELECT count(*) FROM flights").fetchone()
    return int(rows)
