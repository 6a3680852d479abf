"""Lists the pieces of files that a browser uploads, so that each piece can take another way."""

from __future__ import annotations

from grampus.ledger.notes import history
from grampus.ledger.notes.commands import FIRST_PIECE, LAST_PIECE, AddNotePiece
from grampus.ledger.runs.apply.rows.blob_rows import release
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal

#: Time after its newest piece for which an upload can go on, in ms.
KEEP_UPLOAD_MS = 3_600_000
#: Maximum number of pieces of one upload, and of uploads. The oldest upload makes way.
MAX_PIECES, MAX_UPLOADS = 1_024, 100


def add_piece(tx: RunTransaction, command: AddNotePiece) -> list[tuple[str, int]] | Refusal:
    """Adds a piece, and returns hash and size of all pieces so far."""
    upload, at = command.upload, command.at
    known = tx.db.query(
        "SELECT number, hash, size FROM note_piece WHERE upload = ? ORDER BY number = ?, number",
        (upload, LAST_PIECE),
    )
    piece = (command.number, command.hash, command.size)
    if command.number == FIRST_PIECE:
        _drop(tx, at, upload)
        _drop_old(tx, at)
        known = []
    elif known and tuple(known[-1]) == piece:
        return [(hash, size) for _, hash, size in known]
    elif (
        not known
        or known[-1][0] == LAST_PIECE
        or command.number not in (len(known) + 1, LAST_PIECE)
    ):
        return Refusal("conflict", "a piece of the file is missing: upload it again")
    elif len(known) == MAX_PIECES:
        return Refusal("too-many", f"a file has at most {MAX_PIECES} pieces: send larger ones")
    tx.db.execute(
        "INSERT INTO note_piece (upload, number, hash, size, at) VALUES (?, ?, ?, ?, ?)",
        (upload, *piece, at),
    )
    pieces = [(hash, size) for _, hash, size in (*known, piece)]
    if command.number == LAST_PIECE:
        for hash, _ in pieces:
            release(tx, at, hash)
    history.trim_released(tx, at)
    return pieces


def _drop_old(tx: RunTransaction, at: int) -> None:
    """Removes uploads that are too old or too many. Complete ones go first."""
    uploads = tx.db.query(
        "SELECT upload, max(at) FROM note_piece GROUP BY upload"
        " ORDER BY min(number) = ?, max(at) DESC, upload",
        (LAST_PIECE,),
    )
    for count, (upload, newest) in enumerate(uploads, 1):
        if count >= MAX_UPLOADS or newest < at - KEEP_UPLOAD_MS:
            _drop(tx, at, upload)


def _drop(tx: RunTransaction, at: int, upload: str) -> None:
    found = tx.db.query("SELECT number, hash FROM note_piece WHERE upload = ?", (upload,))
    if all(number != LAST_PIECE for number, _ in found):
        for _, hash in found:
            release(tx, at, hash)
    tx.db.execute("DELETE FROM note_piece WHERE upload = ?", (upload,))
