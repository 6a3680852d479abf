"""Estimates the cost of opening a zip archive, which reads the entries of all its files."""

from __future__ import annotations

import os
from typing import IO

from grampus.system.allowance import JSON_BYTE, spend

#: The archive's last record has the size of the entries. A comment can follow it.
_END_MARK, _MAX_END_BYTES, _SIZE_FIELD = b"PK\x05\x06", 22 + 65_535, slice(8, 12)


def spend_on_archive(file: IO[bytes]) -> None:
    """It blocks. Raises TooHeavy."""
    file.seek(max(0, file.seek(0, os.SEEK_END) - _MAX_END_BYTES))
    _, mark, record = file.read().rpartition(_END_MARK)
    if mark:
        spend(2 * JSON_BYTE * int.from_bytes(record[_SIZE_FIELD], "little"))
