"""Creates connections to databases, with drivers set up so that no error and no value is lost.

By default, drivers hide errors that come after the first result, and change some values. With these
settings, they behave like the command-line program of the database.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import sqlalchemy
from sqlalchemy import event, exc

from grampus.tasks.failure import TaskFailure, class_names, one_line
from grampus.tasks.sql.reader import MYSQL

#: How long SQLite waits for another writer, in seconds, unless the URL has a `timeout`.
BUSY_TIMEOUT = 60.0
#: The drivers to try if the URL names none, in this order.
_DRIVERS = {
    "postgresql": ("psycopg", "psycopg2"),
    "mysql": ("pymysql", "mysqldb"),
    "mariadb": ("pymysql", "mysqldb"),
}
#: Dialects in which one statement may have several results.
_MULTIPLE_RESULTS = frozenset({*MYSQL, "mssql"})


def engine_for(url: str, read_json: Callable[[str], Any] | None = None) -> sqlalchemy.Engine:
    """Returns an engine for `url`. Raises TaskFailure if the URL is invalid, or the dialect or
    driver is missing. `read_json` parses the JSON columns of PostgreSQL."""
    try:
        parsed = _with_driver(sqlalchemy.make_url(url))
        options = _options(parsed)
        parses_json = read_json and parsed.get_driver_name() in _DRIVERS["postgresql"]
        parser = {"json_deserializer": read_json} if parses_json else {}
        engine = sqlalchemy.create_engine(
            parsed, poolclass=sqlalchemy.NullPool, connect_args=options, **parser
        )
    except ModuleNotFoundError as error:
        raise TaskFailure(
            f"the database driver {error.name!r} is not installed where this worker runs: "
            f"install it there, or name another one in the URL (dialect+driver://...)",
            class_names(error),
        ) from None
    except exc.NoSuchModuleError as error:
        raise TaskFailure(
            f"there is no SQL dialect {url.partition(':')[0]!r}: {one_line(error)}",
            class_names(error),
        ) from None
    except exc.ArgumentError:
        raise TaskFailure(
            "the url is not an SQLAlchemy URL (dialect://user:password@host/database)"
        ) from None
    if engine.dialect.name == "sqlite":
        event.listen(engine, "connect", _disable_implicit_transactions)
    elif engine.dialect.driver == "psycopg":
        event.listen(engine, "connect", _register_date_loaders)
    elif engine.dialect.name in _MULTIPLE_RESULTS:
        event.listen(engine, "after_cursor_execute", _raise_late_errors)
    return engine


def count_further_results(cursor: Any, dialect: str) -> int:
    """Reads all further results of a statement, and returns how many of them have rows. The driver
    raises an error of a procedure after its first SELECT only here; SQLAlchemy would ignore it."""
    count = 0
    while dialect in _MULTIPLE_RESULTS and cursor.nextset():
        count += cursor.description is not None
    return count


def _with_driver(url: sqlalchemy.URL) -> sqlalchemy.URL:
    """Returns `url`. If it names no driver, and the default one of SQLAlchemy is not installed, the
    result has another driver that is."""
    if url.drivername == "postgres":  # psql accepts this name, but SQLAlchemy does not.
        url = url.set(drivername="postgresql")
    for driver in _DRIVERS.get(url.drivername, ()):
        other = url.set(drivername=f"{url.drivername}+{driver}")
        with suppress(ImportError):
            url.get_dialect().import_dbapi()
            return url
        with suppress(ImportError):
            other.get_dialect().import_dbapi()
            return other
    return url


def _options(url: sqlalchemy.URL) -> dict[str, Any]:
    """Returns the arguments for the driver's `connect`."""
    dialect = url.get_dialect()
    if dialect.name == "sqlite" and "timeout" not in url.query:
        return {"timeout": BUSY_TIMEOUT}
    if dialect.driver == "psycopg":
        import psycopg

        # This cursor writes quoted values into the statement, as psycopg2 does. So they also work
        # where the server accepts no parameters (SET, `interval :x`), or could not infer their type
        # (`:x IS NULL`).
        options: dict[str, Any] = {"cursor_factory": psycopg.ClientCursor}
        if "client_encoding" not in url.query and "PGCLIENTENCODING" not in os.environ:
            # Without it, a database with the encoding SQL_ASCII would return bytes for texts.
            options["client_encoding"] = "utf8"
        return options
    if dialect.driver == "pymysql":
        pymysql: Any = dialect.import_dbapi()
        # Columns of type BIT are returned as integers, not as bytes: BIT(1) is used for flags.
        bit = {pymysql.constants.FIELD_TYPE.BIT: lambda bits: int.from_bytes(bits, "big")}
        return {"conv": pymysql.converters.conversions | bit}
    return {}


def _disable_implicit_transactions(connection: Any, _record: Any) -> None:
    """Stops Python's sqlite3 from starting transactions itself: it would leave DDL outside of
    them."""
    connection.isolation_level = None


def _register_date_loaders(connection: Any, _record: Any) -> None:
    from grampus.tasks.sql.dates import LOADERS

    for name, loader in LOADERS.items():
        connection.adapters.register_loader(name, loader)


def _raise_late_errors(
    _connection: Any, cursor: Any, _statement: Any, _parameters: Any, _context: Any, _many: Any
) -> None:
    """Reads the results up to the first one with rows, so that the driver raises their errors.
    SQLAlchemy would close the cursor after a first result without rows, such as the count of an
    INSERT."""
    while cursor.description is None and cursor.nextset():
        pass
