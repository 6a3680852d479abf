"""Applies consecutive puts of one caller with one check of rights and one update of the audit log.

Rule: the ledger ends up exactly as if `handlers.apply_as` had applied each of them. A put changes
no rights, and any other command ends the series first.
"""

from __future__ import annotations

import msgspec

from grampus.ledger.access import audit
from grampus.ledger.access.scopes import account_of
from grampus.ledger.actor import As
from grampus.ledger.commands import Refusal
from grampus.ledger.keys.commands import Put, Written
from grampus.ledger.keys.handlers import HANDLERS
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.storage.sqlite import Database

_PUT = msgspec.msgpack.Decoder(Put)


def _series_of(command: object) -> object:
    """Returns what the puts of a series have in common, or None for another command."""
    if type(command) is not As or command.command[1:8] != b"\xa6kv-put":
        return None
    row = command.at // audit.HOUR_MS, command.who, command.operation, command.target
    return row, command.user, command.token, command.stamp


class PutSeries:
    """The series within one log entry."""

    def __init__(self, db: Database) -> None:
        self._db = db
        self._series: object = None
        #: The puts that the audit log doesn't count yet.
        self._uncounted: list[As] = []

    def begin(self, command: object, answer: object) -> None:
        """Begins a series if `apply_as` has just accepted a put."""
        if type(answer) is Written:
            self._series = _series_of(command)

    def apply(self, tx: RunTransaction, command: As) -> object:
        """Returns the answer if the command belongs to the series. Otherwise ends the series, and
        returns None."""
        if self._series is None:
            return None
        try:
            put = _PUT.decode(command.command) if _series_of(command) == self._series else None
        except msgspec.MsgspecError:
            put = None
        if put is None:
            self.end()
            return None
        tx.space.user, tx.space.account = command.user, account_of(tx, command)
        answer = HANDLERS[Put](tx.space, put)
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

    def _record(self, put: As, outcome: str, count: int) -> None:
        audit.write_row(
            self._db, put.at, put.who, put.token, put.operation, put.target, outcome, count=count
        )
