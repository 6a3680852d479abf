"""Notices base64 text that was inserted into a binary column.

Bytes keep their type from one `sql` task to the next, but not through the user's code or the params
of another workflow.
"""

from __future__ import annotations

import re
import warnings
from typing import Any

import sqlalchemy

from grampus.tasks.failure import fail
from grampus.tasks.reports.run_warnings import warn

#: Before Python 3.11.5, a possessive group matches wrongly unless it ends with `|(?!)`.
_BASE64 = re.compile(r"(?:[A-Za-z0-9+/]{4}|(?!))*+(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")
_TARGET = re.compile(r"\bINTO\s+([^()]+?)\s*(?:\(([^()]*)\)\s*)?VALUES\s*\Z", re.IGNORECASE)
_BINARY = re.compile("BLOB|BINARY|BYTEA")


def check_binary_columns(
    connection: sqlalchemy.Connection, sql: str, rows: list[list[Any]]
) -> None:
    """`sql` is an INSERT up to its VALUES, and `rows` is what it has inserted."""
    if connection.dialect.name not in ("sqlite", "postgresql", "mysql", "mariadb"):
        return  # Elsewhere, reading the catalog may fail and end the transaction.
    suspects = [at for at, cells in enumerate(zip(*rows, strict=False)) if _is_base64(cells)]
    if not suspects or (target := _TARGET.search(sql)) is None:
        return
    *schemas, table = (_unquoted(part, connection) for part in target[1].split("."))
    try:
        with warnings.catch_warnings(action="ignore"):  # SQLAlchemy warns of types that it lacks.
            columns = sqlalchemy.inspect(connection).get_columns(table, *schemas[-1:])
    except sqlalchemy.exc.InvalidRequestError:
        return  # The catalog doesn't list it under this name.
    types = {each["name"].lower(): type(each["type"]).__name__ for each in columns}
    names = [_unquoted(each, connection) for each in target[2].split(",")] if target[2] else types
    for at, name in enumerate(names):
        if at in suspects and _BINARY.search(types.get(name.lower(), "")):
            # Without padding, it may as well be a word or a hash.
            is_padded = any(type(row[at]) is str and row[at].endswith("=") for row in rows)
            report = fail if is_padded else warn
            report(
                f"the binary column {table}.{name} gets base64 text instead of bytes. In the task"
                " that returns the rows, use base64.b64decode(text), or text.encode() to store it"
                " as it is"
            )


def _is_base64(cells: tuple[Any, ...]) -> bool:
    texts = [cell for cell in cells if type(cell) is str]
    return any(texts) and all(map(_BASE64.fullmatch, texts))


def _unquoted(name: str, connection: sqlalchemy.Connection) -> str:
    if connection.dialect.name == "postgresql" and '"' not in name:
        name = name.lower()
    return name.strip().strip('"`[]')
