"""Errors in rows of a file."""

from __future__ import annotations

import lzma
import zlib

from grampus.tasks.failure import one_line

#: Exceptions that reading a damaged file raises, also a compressed one.
READ_ERRORS = (OSError, EOFError, zlib.error, lzma.LZMAError)
NOT_UTF8 = "is not UTF-8: save the file as UTF-8, or convert it with iconv -f CODEPAGE -t UTF-8"


def damage(error: BaseException) -> str:
    """Returns the message for a file that cannot be read to its end."""
    return f"is damaged or not complete, so copy it again ({one_line(error)})"


class RowFault(Exception):
    """A row or value cannot be scored."""

    def __init__(self, row: int | None, column: str, text: str) -> None:
        """`row`: number of the row, from 0 on, in the batch that was being read; None if it is not
        known."""
        self.row, self.column, self.text = row, column, text
        super().__init__(text)

    def at(self, row: int) -> RowFault:
        """Returns the same fault for another row."""
        return RowFault(row, self.column, self.text)

    def moved(self, rows: int) -> RowFault:
        """Returns the fault with `rows` more rows before it."""
        return RowFault(None if self.row is None else self.row + rows, self.column, self.text)
