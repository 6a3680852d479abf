"""Decides whether the command in a `Once` is applied.

Rule: a write belongs to the highest copy that has reached the log, and to the first receipt of that
copy. So when a client has the response to its last copy, no other one can change anything.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from grampus.domain.health.clocks import MAX_SKEW_MS
from grampus.ledger import meta_rows
from grampus.ledger.commands import Refusal
from grampus.ledger.results import decode_answers, encode_answers
from grampus.ledger.writes.commands import LATE, SUPERSEDED, Once
from grampus.storage.sqlite import Database

#: Maximum number of rows in each table. Beyond it, the oldest quarter is deleted.
MAX_ROWS = 200_000
#: A larger answer isn't kept, so a later copy applies its command again.
MAX_ANSWER_BYTES = 64 * 1024
SWEEP_INTERVAL_MS = 1_000

_TAKE = (
    "INSERT INTO client_write (until, id, copy, receipt, at) VALUES (?, ?, ?, ?, ?)"
    " ON CONFLICT DO UPDATE SET copy = excluded.copy, receipt = excluded.receipt,"
    " at = excluded.at WHERE excluded.copy > copy OR excluded.receipt = receipt"
)
_ANSWER = "SELECT answer FROM client_write_step WHERE until = ? AND id = ? AND step = ?"
_KEEP = (
    "INSERT OR REPLACE INTO client_write_step (until, id, step, answer, at) VALUES (?, ?, ?, ?, ?)"
)


class WriteGate:
    """The writes of one ledger."""

    def __init__(self, db: Database) -> None:
        self._db = db
        #: A copy of `writes_swept` in `meta`, once it has been read.
        self._swept_at: int | None = None

    def apply(self, once: Once, apply_inner: Callable[[bytes], object]) -> object:
        db = self._db
        if once.at > once.deadline:
            return LATE
        self._sweep(once.at)
        db.execute(_TAKE, (once.until, once.id, once.copy, once.receipt, once.at))
        if not db.changes():
            return SUPERSEDED
        if not once.command:
            return "taken"
        if not once.step:
            return apply_inner(once.command)
        step: tuple[Any, ...] = (once.until, once.id, once.step)
        if once.copy > 1 and (kept := db.one(_ANSWER, step)):
            return decode_answers(kept[0])[0]
        answer = apply_inner(once.command)
        # A refused command has changed nothing, so a later copy may try it again.
        if not isinstance(answer, Refusal):
            if len(encoded := encode_answers([answer])) <= MAX_ANSWER_BYTES:
                db.execute(_KEEP, (*step, encoded, once.at))
        return answer

    def _sweep(self, now: int) -> None:
        db = self._db
        if self._swept_at is None:
            (self._swept_at,) = db.one("SELECT value FROM meta WHERE key = 'writes_swept'") or (0,)
        if abs(now - self._swept_at) < SWEEP_INTERVAL_MS:
            return
        self._swept_at = now
        meta_rows.set_value(db, "writes_swept", now)
        for table in ("client_write", "client_write_step"):
            # The clock of the next leader may be behind.
            db.execute(f"DELETE FROM {table} WHERE until < ?", (now - MAX_SKEW_MS,))
            if db.value(f"SELECT count(*) FROM {table}") > MAX_ROWS:
                last = f"SELECT at FROM {table} ORDER BY at LIMIT 1 OFFSET ?"
                db.execute(f"DELETE FROM {table} WHERE at <= ({last})", (MAX_ROWS // 4,))
