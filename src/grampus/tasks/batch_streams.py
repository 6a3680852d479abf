"""Notices when the elements of a batch continue where an earlier one has stopped, in a file that is
open for both reading and writing. Rewinding it wouldn't remove what they have written."""

from __future__ import annotations

import os
from typing import Any

#: How much before a position shows whether the file was overwritten.
_END_BYTES = 256


class SharedStream:
    def __init__(self, name: str, file: Any) -> None:
        self.name, self._file = name, file
        self._position, self._end = 0, b""
        #: How many elements have moved on from the last position. None once one has started over.
        self._advances: int | None = 0

    @property
    def is_continued(self) -> bool:
        return self._advances is not None and self._advances > 1

    def look(self) -> None:
        """Call it after each element."""
        if self._advances is None:
            return
        try:
            self._file.flush()
            position = self._file.tell()
            if position < self._position or self._read_before(self._position) != self._end:
                self._advances = None
            elif position > self._position:
                self._position, self._end = position, self._read_before(position)
                self._advances += 1
        except Exception:  # It is closed, or has no descriptor or position.
            self._advances = None

    def _read_before(self, position: int) -> bytes:
        start = max(position - _END_BYTES, 0)
        return os.pread(self._file.fileno(), position - start, start)
