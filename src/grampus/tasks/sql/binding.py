"""Binds params to a statement. Their values never become a part of the SQL text.

After IN, a list stands for its items, and an empty list for none; after VALUES, it stands for rows.
Elsewhere, it is an array for PostgreSQL, unless it is cast (`:tags::jsonb`), and JSON for other
databases. Objects are always JSON.
"""

from __future__ import annotations

import base64
import datetime
import re
import uuid
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, Literal

import sqlalchemy
from msgspec import Struct

from grampus.domain.scalars.database_values import (
    BytesText,
    JsonArray,
    JsonString,
    NumberText,
    plain_rows,
)
from grampus.domain.templates.value_text import UnwritableError, is_missing, to_plain
from grampus.tasks.failure import TaskFailure
from grampus.tasks.sql.json_columns import write_json
from grampus.tasks.sql.reader import MYSQL, POSTGRESQL
from grampus.tasks.sql.statements import Piece, Statement

_IN = re.compile(r"\bIN\s*\Z", re.IGNORECASE)
_AS_JSON = re.compile(r"\s*(?:::|AS\s)\s*jsonb?\b(?!\s*\[)", re.IGNORECASE)
_IN_OPEN = re.compile(r"\b(NOT\s+)?IN(\s*\(?\s*)\Z", re.IGNORECASE)
#: Matches VALUES, with the columns before it.
_VALUES = re.compile(r"(?:\(([^()]*)\)\s*)?\bVALUES\s*\Z", re.IGNORECASE)
#: Matches the start of a call that may decode base64.
_DECODER = re.compile(r"\b(?:from_base64|base64_decode\w*|(decode))\s*\(", re.IGNORECASE)
#: Matches a first argument that is just a param or a literal, perhaps with a cast.
_DIRECT = re.compile(r"\s*(?:\?|'[^']*')\s*(?:::\s*\w+\s*)?(?:,|\Z)")

#: The place at which a list is used, in this order: `:tags::jsonb`, `VALUES :rows`, `IN :ids`,
#: `IN (:ids)`, `IN (:ids, 5)`, or anywhere else.
_Place = Literal["json", "rows", "behind", "alone", "among", "value"]


class Bound(Struct, frozen=True):
    """A statement with its values."""

    #: A statement without params is a text, which goes to the driver unchanged: compiling it would
    #: take longer than running most statements.
    statement: str | sqlalchemy.TextClause
    values: dict[str, Any] = {}
    #: For `VALUES :rows`: the SQL before the param, and the rows.
    inserted: tuple[str, list[list[Any]]] | None = None

    def run(self, connection: sqlalchemy.Connection) -> sqlalchemy.CursorResult[Any]:
        """Executes the statement."""
        if isinstance(self.statement, str):
            # Without this option, some drivers would interpret `%`.
            options = {"no_parameters": True}
            return connection.exec_driver_sql(self.statement, execution_options=options)
        return connection.execute(self.statement, self.values)


def bind(statement: Statement, params: Mapping[str, Any], dialect: str) -> Bound | None:
    """Returns the statement with its values, or None for an INSERT without rows. Raises TaskFailure
    when a param is missing, or cannot be used where it is."""
    named = {piece.text for piece in statement.pieces if piece.kind == "param"}
    if not named:
        return Bound("".join(piece.text for piece in statement.pieces).strip())
    if missing := sorted(named - params.keys()):
        names = ", ".join(f":{name}" for name in missing)
        raise TaskFailure(f"uses {names}, which `params` does not contain")
    as_text = _base64_params(statement.pieces, params)
    inserted = None
    parts: list[str] = []
    values: dict[str, Any] = {}
    for index, (kind, text) in enumerate(statement.pieces):
        if kind != "param":
            parts.append(text.replace(":", "\\:"))
            continue
        given = plain_rows(params[text]) if index in as_text else params[text]
        value = _as_list(given)
        place = _place(statement.pieces, index) if isinstance(value, list) else "value"
        if isinstance(value, JsonString) and _place(statement.pieces, index) == "json":
            place = "json"
        if place == "value":
            own = f"{_prefix(text, named)}text" if index in as_text else text
            values[own] = _to_driver(value, dialect)
            parts.append(_parenthesized(own, values[own]) if dialect in POSTGRESQL else f":{own}")
        elif place == "json":
            own = f"{_prefix(text, named)}json"
            parts.append(f":{own}")
            values[own] = write_json(value)
        elif place == "rows":
            if not value:
                return None
            before = _code(statement.pieces[:index])
            rows = [[*map(_as_cell, row)] for row in _rows(text, value, before)]
            inserted = before, rows
            items = _items(_prefix(text, named), rows, values, dialect)
            parts.append(items.removeprefix("VALUES "))
        elif value:
            items = _items(_prefix(text, named), value, values, dialect)
            parts.append(f"({items})" if place == "behind" else items)
        elif place == "among":
            raise TaskFailure(f"has :{text} among other values after IN, and it is an empty list")
        else:
            parts.append(_empty_list(parts, place == "behind", dialect))
    return Bound(sqlalchemy.text("".join(parts).strip()), values, inserted)


def _base64_params(pieces: Sequence[Piece], params: Mapping[str, Any]) -> set[int]:
    """Returns the indexes of the params whose bytes the statement decodes from base64 itself."""
    code = _code(pieces)
    calls = list(_decoded_spans(code))
    if not calls:
        return set()
    starts = {
        index: len(_code(pieces[:index]))
        for index, (kind, text) in enumerate(pieces)
        if kind == "param" and _has_bytes(params[text]) and _place(pieces, index) != "json"
    }
    inside = {index for index, at in starts.items() if any(at in call for call in calls)}
    if all(_DIRECT.match(code, call.start, call.stop) for call in calls):
        return inside
    # It decodes a column or an expression, whose value may come from any param.
    if name := min((pieces[index].text for index in starts.keys() - inside), default=""):
        raise TaskFailure(
            f"decodes base64, so it isn't clear whether :{name} should be bytes or base64 text."
            " Bytes need no decoding: remove it, or move it to another statement"
        )
    return set(starts)


def _decoded_spans(code: str) -> Iterator[range]:
    """Yields the positions of the arguments of each call that decodes base64."""
    for call in _DECODER.finditer(code):
        end, depth = call.end(), 1
        while end < len(code) and depth:
            depth += (code[end] == "(") - (code[end] == ")")
            end += 1
        if not call[1] or "'base64'" in code[call.end() : end].lower():
            yield range(call.end(), end - 1)


def _has_bytes(value: Any) -> bool:
    if isinstance(value, dict | list):
        return any(map(_has_bytes, value.values() if isinstance(value, dict) else value))
    return isinstance(value, BytesText)


def _parenthesized(name: str, value: Any) -> str:
    """Returns the param `name` as PostgreSQL needs it. The driver writes values as literals there,
    and `-1::text` would mean `-(1::text)`, and 0.5 would be no float."""
    if isinstance(value, float):
        return f"(:{name}\\:\\:float8)"
    negative = isinstance(value, int | Decimal) and value < 0
    return f"(:{name})" if negative else f":{name}"


def _prefix(name: str, named: set[str]) -> str:
    """Returns a prefix for generated names, with which no param begins."""
    prefix = f"{name}_"
    while any(other.startswith(prefix) for other in named):
        prefix += "_"
    return prefix


def _code(pieces: Sequence[Piece]) -> str:
    """Returns the SQL text of `pieces`, in which the words next to a param can be searched for."""
    return "".join({"param": "?", "comment": " "}.get(kind, text) for kind, text in pieces)


def _place(pieces: Sequence[Piece], index: int) -> _Place:
    """Returns where the list is used that the param `pieces[index]` stands for."""
    before, after = _code(pieces[:index]), _code(pieces[index + 1 :])
    if _AS_JSON.match(after):
        return "json"
    if _VALUES.search(before):
        return "rows"
    if _IN.search(before):
        return "behind"
    at, depth = len(before), 0
    while at and depth >= 0:
        at -= 1
        depth += (before[at] == ")") - (before[at] == "(")
    if depth >= 0 or not _IN.search(before[:at]):
        return "value"
    alone = not before[at + 1 :].strip() and after.lstrip().startswith(")")
    return "alone" if alone else "among"


def _rows(name: str, items: list[Any], before: str) -> list[list[Any]]:
    """Returns the rows of a list as lists of values. For objects, the columns at the end of
    `before` decide about the order."""
    found = _VALUES.search(before)
    named = found[1] if found else None
    columns = [column.strip().strip('"`[]') for column in named.split(",")] if named else []
    rows = []
    for number, item in enumerate(items, 1):
        if not isinstance(item, dict):
            rows.append(item if isinstance(item, list) else [item])
            continue
        if not columns:
            raise TaskFailure(
                f"has objects in :{name}: name their columns, as in (id, name) VALUES :{name}"
            )
        if missing := ", ".join(repr(column) for column in columns if column not in item):
            raise TaskFailure(f"finds no {missing} in row {number} of :{name}")
        rows.append([item[column] for column in columns])
    return rows


def _as_cell(value: Any) -> Any:
    return write_json(value) if isinstance(value, JsonArray | JsonString) else value


def _items(prefix: str, items: list[Any], values: dict[str, Any], dialect: str) -> str:
    """Returns `:ids_1, :ids_2` for the items of a list, and adds these to `values`. Rows with
    several columns are in parentheses."""
    number = 0

    def one(value: Any) -> str:
        nonlocal number
        number += 1
        values[f"{prefix}{number}"] = _to_driver(value, dialect)
        return f":{prefix}{number}"

    if not any(isinstance(item, list) for item in items):
        return ", ".join(one(item) for item in items)
    rows = (item if isinstance(item, list) else [item] for item in items)
    listed = ", ".join(f"({', '.join(map(one, row))})" for row in rows)
    return f"VALUES {listed}" if dialect == "sqlite" else listed


def _empty_list(parts: list[str], brackets: bool, dialect: str) -> str:
    """Returns SQL for an empty list after IN: it matches nothing. NOT IN matches everything but
    NULL."""
    if dialect in POSTGRESQL - {"duckdb"} and (found := _IN_OPEN.search(parts[-1])):
        # A subquery without rows would need the type of the compared column. An array adopts it.
        word = "<> ALL" if found[1] else "= ANY"
        parts[-1] = f"{parts[-1][: found.start()]}{word}{found[2]}"
        nothing = "'{}'"
    elif dialect == "sqlite":
        nothing = ""
    else:
        table = " FROM DUAL" if dialect in (*MYSQL, "oracle") else ""
        nothing = f"SELECT NULL{table} WHERE 1 = 0"
    return f"({nothing})" if brackets else nothing


def _as_list(value: Any) -> Any:
    """Returns tuples, sets, arrays and columns of data frames as lists, and other values
    unchanged."""
    if getattr(value, "shape", ()) != () and hasattr(value, "tolist"):
        value = value.tolist()
    if isinstance(value, list | tuple | set | frozenset):
        return [_as_list(item) for item in value]
    return value


def _to_driver(value: Any, dialect: str) -> Any:
    """Returns `value` as a type that the driver accepts: enums and numbers of numpy are converted,
    dates and decimals stay, except for SQLite."""
    if is_missing(value):
        return None
    if isinstance(value, dict):
        return write_json(value)
    if isinstance(value, list):
        nested = any(isinstance(item, dict) for item in value)
        if dialect not in POSTGRESQL or nested:
            return write_json(value)
        types = {type(item) for item in value if item is not None}
        if NumberText in types and types <= {NumberText, int, float}:
            return [item if item is None else Decimal(str(item)) for item in value]
        # All items of an array have one type, but JSON may have turned the float 2.0 into 2.
        fractions = any(isinstance(item, float) for item in value)
        whole = type(value)(float(i) if fractions and type(i) is int else i for i in value)
        return [_to_driver(item, dialect) for item in whole]
    match value:
        case BytesText():
            return base64.b64decode(value)
        case NumberText():
            return _number_to_driver(Decimal(value), dialect)
        case Decimal() if dialect == "sqlite" and value.is_finite():
            # SQLite sorts every text after all numbers. So this is a number, unless digits were
            # lost.
            number = float(value)
            return number if Decimal(repr(number)) == value else str(value)
        case datetime.datetime() if dialect == "sqlite":
            return value.isoformat(" ")
        case uuid.UUID() if dialect in POSTGRESQL:
            return value
        case bytes() | bytearray() | memoryview():
            return value
        case datetime.date() | datetime.time() | datetime.timedelta() | Decimal():
            if dialect != "sqlite":
                return value
    try:
        return to_plain(value)
    except UnwritableError:
        return value  # The driver may support this type.


def _number_to_driver(number: Decimal, dialect: str) -> Any:
    if number.is_nan() and dialect == "sqlite":
        return "NaN"  # SQLite would store the number as NULL.
    if not number.is_finite():
        return float(number)
    if number.as_tuple().exponent == 0 and abs(number) < 2**63:
        return int(number)
    return _to_driver(number, dialect)
