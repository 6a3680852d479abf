"""Handles the parts of SQL scripts that are for the command-line programs of databases.

The rows after `COPY … FROM STDIN`, as pg_dump writes them, are sent to the server. Other commands
of psql, mysql and sqlite3 are refused before any statement runs, because their files and terminal
are missing here.
"""

from __future__ import annotations

import io
import re
from typing import Any

from sqlalchemy import Connection

from grampus.tasks.failure import TaskFailure
from grampus.tasks.sql.reader import MYSQL, POSTGRESQL
from grampus.tasks.sql.statements import Statement

_COPY = re.compile(r"COPY\b.*\b(TO\s+STDOUT|FROM\s+STDIN)\b", re.IGNORECASE)
#: The program of each dialect, with a pattern for its own commands.
_PROGRAMS = {
    **dict.fromkeys(POSTGRESQL, ("psql", re.compile(r"\\"))),
    **dict.fromkeys(MYSQL, ("mysql", re.compile(r"\\|source\s", re.IGNORECASE))),
    "sqlite": ("sqlite3", re.compile(r"\.")),
}


def check_command(statement: Statement, dialect: str) -> None:
    """Raises TaskFailure if a statement is not SQL, or copies from or to a terminal."""
    if dialect not in _PROGRAMS:
        return
    program, command = _PROGRAMS[dialect]
    if command.match(statement.shown):
        raise TaskFailure(
            f"begins with a command of {program}, which is not SQL; a `shell` task can run "
            f"{program} with this file"
        )
    found = _COPY.match(statement.shown) if dialect in POSTGRESQL else None
    if found and found[1].upper().startswith("TO"):
        raise TaskFailure("copies to STDOUT, which a task does not have: use SELECT, or run psql")
    if found and statement.rows is None:
        raise TaskFailure(
            "copies from STDIN, but no rows follow it: write them after it, as pg_dump does, and "
            r"end them with a line `\.`"
        )


def send_rows(connection: Connection, statement: Statement) -> int:
    """Runs a `COPY … FROM STDIN` with the rows that follow it. Returns their number."""
    text = "".join(piece.text for piece in statement.pieces)
    cursor: Any = connection.connection.cursor()
    rows = statement.rows or ""
    if hasattr(cursor, "copy_expert"):  # psycopg2
        cursor.copy_expert(text, io.StringIO(rows))
    elif hasattr(cursor, "copy"):
        with cursor.copy(text) as sink:
            sink.write(rows)
    else:
        raise TaskFailure("this driver does not support COPY: use postgresql+psycopg:// in the URL")
    count: int = cursor.rowcount
    cursor.close()
    return count
