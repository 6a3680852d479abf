"""Finds out whether DuckDB's default connection has been used, as by `duckdb.sql`.

Its tables and settings would reach the next step. Replacing the connection isn't enough, because an
import or a cached function may have prepared it, so such a step ends its process.
"""

from __future__ import annotations

import sys
from typing import Any

_COUNT = "SELECT current_query_id(), current_database()"
#: Before DuckDB 1.3, a connection doesn't count its queries, so this asks for its state.
_STATE = """
SELECT txid_current()::TEXT UNION ALL SELECT name || value FROM duckdb_settings()
UNION ALL SELECT table_name FROM information_schema.tables
UNION ALL SELECT database_name FROM duckdb_databases() ORDER BY 1
"""


class DefaultConnection:
    def __init__(self) -> None:
        #: A database that only gets the same questions.
        self._unused: Any = None

    def is_used(self) -> bool:
        duckdb: Any = sys.modules.get("duckdb")
        if not hasattr(duckdb, "execute"):
            return False
        self._unused = self._unused or duckdb.connect()
        return _ask(duckdb, duckdb) != _ask(duckdb, self._unused)


def _ask(duckdb: Any, connection: Any) -> object:
    try:
        return connection.execute(_COUNT).fetchall()
    except duckdb.CatalogException:
        return connection.execute(_STATE).fetchall()
