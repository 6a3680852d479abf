"""Runs `sql` tasks: executes statements through SQLAlchemy, in one transaction.

The output is the rows of the last statement, as objects. If any statement fails, none has an
effect, unless `transaction` is off. (MySQL commits by itself at each DDL statement, which no client
can prevent.)
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Any

import sqlalchemy
from sqlalchemy import exc

from grampus.domain.scalars.column_types import Rows
from grampus.domain.templates.references import ITEM
from grampus.domain.templates.template import evaluate, render
from grampus.domain.workflow import MAX_SQL_ROWS, Sql
from grampus.errors import InvalidInput
from grampus.system.text_files import decode_text
from grampus.tasks.failure import TaskFailure, one_line
from grampus.tasks.reports.run_warnings import warn
from grampus.tasks.sql.binary_columns import check_binary_columns
from grampus.tasks.sql.binding import Bound
from grampus.tasks.sql.cancel import cancelled_by_term
from grampus.tasks.sql.column_types import declared_types, find_types
from grampus.tasks.sql.engine import count_further_results, engine_for
from grampus.tasks.sql.file_location import refuse_lost_writes
from grampus.tasks.sql.file_templates import find_template
from grampus.tasks.sql.json_columns import mark_json_columns, read_json, warn_of_json_nulls
from grampus.tasks.sql.out_params import read_out_params
from grampus.tasks.sql.reader import MYSQL
from grampus.tasks.sql.rows import as_objects, distinct_names
from grampus.tasks.sql.script import Script, cause_of, names_of
from grampus.tasks.sql.script_log import ScriptLog
from grampus.tasks.sql.sqlite_types import sqlite_types
from grampus.tasks.sql.statements import Statement, split_statements

Output = list[dict[str, Any]] | dict[str, str]


def run(
    action: Sql,
    scope: Mapping[str, Any],
    bundle: str | None,
    own_process: bool = False,
    kept: Iterable[str] = (),
) -> Output:
    """Returns the rows of the last statement, or its `out_params`.

    `bundle`: folder with the file of the task. `own_process`: this process runs only this task, so
    that signals may be handled here. Raises TaskFailure when a driver or parameter is missing, and
    for all errors of the database. `kept`: the folders of the datasets that the task writes."""
    engine = engine_for(render(action.url, scope, quote=False), read_json)
    dialect = engine.dialect.name
    statements = split_statements(_text(action, scope, bundle, dialect), dialect)
    if action.file and (template := find_template(statements, action.file, ITEM in scope)):
        if template.is_certain:
            raise TaskFailure(template.message)
        warn(template.message)
    params = evaluate(action.params, scope)
    script = Script(statements, params, dialect, action.file, action.transaction)
    _report_unused(statements, params)
    guard = cancelled_by_term if own_process else lambda *_: nullcontext()
    file_check = (
        refuse_lost_writes(engine.url, bundle, scope["run"]["id"], kept)
        if own_process
        else nullcontext()
    )
    try:
        with file_check, engine.begin() as connection, guard(engine, connection):
            log = ScriptLog(connection)
            rows = script.run(
                connection, partial(_execute, action, scope, log, statements[-1]), log
            )
            for inserted in script.inserted():
                check_binary_columns(connection, *inserted)
    except exc.SQLAlchemyError as error:
        text = one_line(cause_of(error))
        if "unable to open database file" in text:  # SQLite does not name the file.
            text += f" {engine.url.database}: its folder has to exist, and to be writable"
        raise TaskFailure(text, names_of(error)) from error
    finally:
        engine.dispose()
    if isinstance(rows, Rows):
        # Only a stored result can be exported.
        return rows if own_process and rows.types else list(rows)
    return rows or []


def _execute(
    action: Sql,
    scope: Mapping[str, Any],
    log: ScriptLog,
    last: Statement,
    connection: sqlalchemy.Connection,
    clause: Bound,
    is_last: bool,
) -> Output:
    """Runs one statement, and returns the task's output if it is the last one."""
    limit = action.max_rows if is_last else 0
    out_params = action.out_params if is_last else {}
    dialect = connection.dialect.name
    result = clause.run(connection)
    cursor, count = result.context.cursor, result.rowcount
    output: Output = dict.fromkeys(out_params, str(max(count, 0))) if out_params else []
    if result.returns_rows:
        rows = _fetch(cursor, limit)
        if out_params:
            tz = scope["tick"]["tz"]
            output = read_out_params(out_params, cursor.description, rows, dialect, tz)
        elif limit != 0:
            output = _as_objects(result, rows, dialect, last)
        count = cursor.rowcount if limit == 0 else max(cursor.rowcount, len(rows))
        if dialect == "sqlite" and limit == 0:
            count = -1  # SQLite counts only the rows that are fetched.
        further = count_further_results(result.cursor, dialect)
        if further and limit is None and not out_params:
            raise TaskFailure(
                f"the statement has {further + 1} results, but a task can return only one. To"
                " return the first, set `max_rows`. If you need none, set it to 0"
            )
    log.count(count, getattr(cursor, "warning_count", 0))
    result.close()
    return output


def _report_unused(statements: list[Statement], params: Mapping[str, Any]) -> None:
    used = {text for item in statements for kind, text in item.pieces if kind == "param"}
    if unused := ", ".join(f":{name}" for name in params if name not in used):
        warn(f"no statement uses {unused} (params are written like this, not as %s, ? or $1)")


def _fetch(cursor: Any, max_rows: int | None) -> list[Any]:
    """Reads from the cursor of the driver, because SQLAlchemy would close it after the last row,
    and further results would be lost."""
    if max_rows == 0:
        return []
    rows = cursor.fetchmany((MAX_SQL_ROWS if max_rows is None else max_rows) + 1)
    if max_rows is None and len(rows) > MAX_SQL_ROWS:
        raise TaskFailure(
            f"the result has more than {MAX_SQL_ROWS:,} rows: `max_rows` takes the first ones, and "
            "a table of the database can take all of them"
        )
    if max_rows is not None and len(rows) > max_rows:
        warn(f"only the first {max_rows} rows are kept (max_rows)")
    return list(rows[:max_rows])


def _as_objects(
    result: sqlalchemy.CursorResult[Any], rows: list[Any], dialect: str, query: Statement
) -> list[dict[str, Any]]:
    """The names of columns are those of SQLAlchemy, which writes `id` for the `ID` of Oracle."""
    names = list(result.keys())
    columns = distinct_names(names)
    for name, column in zip(names, columns, strict=True):
        if name != column:
            print(f"grampus: a second column {name} is called {column}", file=sys.stderr)
    objects = as_objects(columns, rows, dialect)
    if dialect == "postgresql":
        mark_json_columns(objects, result.cursor.description or ())
        warn_of_json_nulls(objects, result.cursor)
    if dialect == "sqlite":
        declared = sqlite_types(result.cursor.connection, query, rows, len(columns))
    else:
        declared = declared_types(result.cursor, dialect)
    return Rows(objects, find_types(columns, rows, declared))


def _text(action: Sql, scope: Mapping[str, Any], bundle: str | None, dialect: str) -> str:
    """Returns the statements of the task, from its declaration or its file."""
    if action.file is None:
        return render(action.statement or "", scope, quote=False)
    name = render(action.file, scope, quote=False)
    if bundle is None:
        raise TaskFailure(f"the file {name!r} should be in the bundle, but there is no bundle")
    path = Path(bundle, name).resolve()
    if not path.is_relative_to(Path(bundle).resolve()):
        raise TaskFailure(f"the file {name!r} is not inside the bundle")
    try:
        return decode_text(path.read_bytes(), name)
    except (OSError, InvalidInput) as error:
        text = f"the file {name!r} of the bundle cannot be read: {error}"
        if isinstance(error, InvalidInput) and dialect in MYSQL:
            text += "; a dump with binary columns is text with `mysqldump --hex-blob`"
        raise TaskFailure(text) from None
