"""Tells which runs have changed, so that the list of experiments reads only those again.

A page is a range of row IDs in `runs`. It gets a new random mark whenever its summary may change.
Marks last only as long as the connection that writes, so the file stays as other releases know it.
"""

from __future__ import annotations

import sqlite3

PAGE = 1000


def start_marking(sql: sqlite3.Connection) -> None:
    sql.execute("CREATE TEMP TABLE page_marks (page INTEGER PRIMARY KEY, mark INTEGER)")
    sql.execute(f"INSERT INTO page_marks SELECT rowid / {PAGE}, random() FROM runs GROUP BY 1")
    # An update never changes a row's key.
    for event, row in (("INSERT", "NEW"), ("UPDATE", "NEW"), ("DELETE", "OLD")):
        pages = {
            "runs": f"VALUES ({row}.rowid / {PAGE}, random())",
            "latest_metrics": f"SELECT rowid / {PAGE}, random() FROM runs"
            f" WHERE run_uuid = {row}.run_uuid AND status = 'FINISHED'",
        }
        for table, page in pages.items():
            sql.execute(
                f"CREATE TEMP TRIGGER mark_{event}_{table} AFTER {event} ON {table} BEGIN"
                f" INSERT INTO page_marks {page} ON CONFLICT (page) DO UPDATE SET mark = random();"
                " END"
            )


def read_marks(sql: sqlite3.Connection) -> dict[int, int]:
    """Returns the marks by page."""
    return dict(sql.execute("SELECT page, mark FROM page_marks"))
