"""Keeps the end of this process's log in memory, where it can be read even if the disk hangs."""

from __future__ import annotations

import logging
from collections import deque

from grampus.system.log_formats import TEXT, UtcFormatter

#: Limits of all records together and of one record, in bytes.
MAX_BYTES, MAX_RECORD_BYTES = 512 * 1024, 16 * 1024


class RecentLog(logging.Handler):
    def __init__(self) -> None:
        super().__init__()
        self.setFormatter(UtcFormatter(TEXT))
        self._records: deque[bytes] = deque()
        self._size = 0

    def emit(self, record: logging.LogRecord) -> None:
        try:
            data = f"{self.format(record)}\n".encode("utf-8", "backslashreplace")
        except (TypeError, ValueError):
            return  # The handler of stderr reports wrong arguments.
        if len(data) > MAX_RECORD_BYTES:
            half = MAX_RECORD_BYTES // 2
            data = data[:half] + "…".encode() + data[-half:]
        self._records.append(data)
        self._size += len(data)
        while self._size > MAX_BYTES:
            self._size -= len(self._records.popleft())

    def read(self, limit: int) -> str:
        """Returns the newest lines that fit into `limit` bytes."""
        return last_lines(b"".join(self._records.copy()), limit)


def last_lines(data: bytes, limit: int) -> str:
    """Returns the whole lines within the last `limit` bytes."""
    if len(data) > limit:
        data = data[-limit - 1 :].partition(b"\n")[2]
    return data.decode("utf-8", "ignore")


#: `start_logging` feeds it.
RECENT_LOG = RecentLog()
