"""Applies consecutive changes of keys by one caller with one check of rights and one update of the
audit log.

Rule: the ledger ends up exactly as if `handlers.apply_as` had applied each of them. They change no
rights, and any other command ends the series first.
"""

from __future__ import annotations

from grampus.ledger.access import audit
from grampus.ledger.access.scopes import account_of
from grampus.ledger.actor import As
from grampus.ledger.commands import Refusal
from grampus.ledger.keys.commands import decode_change
from grampus.ledger.keys.handlers import HANDLERS
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.storage.sqlite import Database


def _series_of(command: As) -> object:
    """Returns what the commands of a series have in common."""
    row = command.at // audit.HOUR_MS, command.who, command.operation, command.target
    return row, command.user, command.token, command.stamp


class KeySeries:
    """The series within one log entry."""

    def __init__(self, db: Database) -> None:
        self._db = db
        self._series: object = None
        #: The commands that the audit log doesn't count yet.
        self._uncounted: list[As] = []

    def begin(self, command: object, answer: object) -> None:
        """Begins a series if `apply_as` has just accepted a change of keys."""
        if type(command) is As and not isinstance(answer, Refusal):
            if decode_change(command.command) is not None:
                self._series = _series_of(command)

    def apply(self, tx: RunTransaction, command: As) -> object:
        """Returns the answer if the command belongs to the series. Otherwise ends the series, and
        returns None."""
        if self._series is None:
            return None
        is_alike = type(command) is As and _series_of(command) == self._series
        if not is_alike or (change := decode_change(command.command)) is None:
            self.end()
            return None
        tx.space.user, tx.space.account = command.user, account_of(tx, command)
        answer = HANDLERS[type(change)](tx.space, change)
        tx.space.user = tx.space.account = ""
        if isinstance(answer, Refusal):
            self.end()
            self._record(command, answer.code, 1)
        else:
            self._uncounted.append(command)
        return answer

    def end(self) -> None:
        if self._uncounted:
            last = max(self._uncounted, key=lambda each: each.at)
            self._record(last, "ok", len(self._uncounted))
        self._series, self._uncounted = None, []

    def _record(self, last: As, outcome: str, count: int) -> None:
        audit.write_row(
            self._db, last.at, last.who, last.token, last.operation, last.target, outcome,
            count=count,
        )  # fmt: skip
