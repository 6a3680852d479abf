"""Runs the statements of a `sql` task or of a cell, by default in one transaction."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, TypeVar

from sqlalchemy import Connection

from grampus.tasks.failure import TaskFailure, class_names, one_line
from grampus.tasks.sql.binding import Bound, bind
from grampus.tasks.sql.copy import check_command, send_rows
from grampus.tasks.sql.script_log import ScriptLog
from grampus.tasks.sql.statements import Statement
from grampus.tasks.sql.transaction import (
    begin_transaction,
    end_transaction,
    start_autocommit,
    transaction_end,
    transaction_start,
)

T = TypeVar("T")


class Script:
    def __init__(
        self,
        statements: list[Statement],
        params: Mapping[str, Any],
        dialect: str,
        file: str | None = None,
        transaction: bool = True,
    ) -> None:
        """Binds the params to all statements, so that a mistake is found before the first one runs.
        `file` is for messages. Raises TaskFailure."""
        if not statements:
            raise TaskFailure("there is no SQL statement to run")
        self._statements = statements
        self._file = file
        self._bound: list[Bound | None] = []
        for number, statement in enumerate(statements, 1):
            try:
                check_command(statement, dialect)
                self._bound.append(bind(statement, params, dialect))
            except TaskFailure as error:
                raise TaskFailure(f"{self._location(number)} {error}") from None
        self._transaction = transaction
        self._start = transaction_start(statements) if transaction and dialect == "sqlite" else None
        self._end = transaction_end(statements, dialect) if transaction else len(statements)
        #: True if its last statements run after the transaction.
        self.ends_transaction = self._end < len(statements)

    def run(
        self,
        connection: Connection,
        execute: Callable[[Connection, Bound, bool], T],
        log: ScriptLog | None = None,
    ) -> T | None:
        """Returns what `execute` has returned last. That runs one statement, and is told whether it
        is the last one. Raises TaskFailure and errors of SQLAlchemy."""
        statements, result = self._statements, None
        needs_commits = not self._transaction and not start_autocommit(connection)
        for number, (statement, clause) in enumerate(zip(statements, self._bound, strict=True), 1):
            if self._start == number - 1 and not statement.begins("BEGIN"):
                begin_transaction(connection, statements)
            if self._end == number - 1:
                end_transaction(connection)
            with _with_location(self._location(number), statement):
                if statement.rows is not None:
                    copied = send_rows(connection, statement)
                    if log is not None:
                        log.count(copied)
                elif clause is not None:
                    result = execute(connection, clause, number == len(statements))
                elif log is not None:
                    log.count(0)
                if log is not None:
                    following = statements[number] if number < len(statements) else None
                    log.finish(self._location(number), statement, following)
                if needs_commits:
                    connection.connection.commit()
        return result

    def inserted(self) -> list[tuple[str, list[list[Any]]]]:
        """Returns `Bound.inserted` of all statements that have it."""
        return [clause.inserted for clause in self._bound if clause and clause.inserted]

    def _location(self, number: int) -> str:
        file = f" of {self._file}" if self._file else ""
        return f"statement {number} (line {self._statements[number - 1].line}{file})"


@contextmanager
def _with_location(place: str, statement: Statement) -> Iterator[None]:
    """Raises every exception as a TaskFailure that names the statement. Drivers raise exceptions of
    any class for values that they cannot handle."""
    try:
        yield
    except Exception as error:
        text = " ".join(one_line(cause_of(error)).split())
        raise TaskFailure(f"{text}, in {place}: {statement.shown}", names_of(error)) from error


def cause_of(error: Exception) -> BaseException:
    """Returns the exception of the driver that an exception of SQLAlchemy contains."""
    return getattr(error, "orig", None) or error


def names_of(error: Exception) -> tuple[str, ...]:
    """Returns the names of the classes of an error and of its cause."""
    return tuple(dict.fromkeys(class_names(error) + class_names(cause_of(error))))
