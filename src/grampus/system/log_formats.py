"""The formats of a node's log: lines of text, or one JSON object per line."""

from __future__ import annotations

import io
import json
import logging
import threading
from collections.abc import Callable
from datetime import UTC, datetime

TEXT = "%(asctime)s %(levelname)s %(name)s: %(message)s"
#: Printed text without a line end is written once it has this many characters.
MAX_UNFINISHED = 65_536
_LABELS = {"error": logging.ERROR, "warning": logging.WARNING}


class UtcFormatter(logging.Formatter):
    """Writes times in UTC, so that the logs of several machines can be merged."""

    def formatTime(self, record: logging.LogRecord, datefmt: str | None = None) -> str:
        moment = datetime.fromtimestamp(record.created, UTC)
        return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


class JsonFormatter(UtcFormatter):
    def format(self, record: logging.LogRecord) -> str:
        fields = {
            "time": self.formatTime(record),
            "level": record.levelname.lower(),
            "logger": record.name,
            "pid": record.process,
            "message": record.getMessage(),
        }
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        return json.dumps(fields)


class PrintedLines(io.TextIOBase):
    """Stands in for `sys.stderr`, and turns what is printed there into log records."""

    def __init__(self, emit: Callable[[logging.LogRecord], object]) -> None:
        self._emit = emit
        #: Each thread has its own unfinished line.
        self._local = threading.local()

    def fileno(self) -> int:
        return 2

    def write(self, text: str) -> int:
        self._local.text = getattr(self._local, "text", "") + text
        if text.endswith("\n") or len(self._local.text) >= MAX_UNFINISHED:
            self.flush()
        return len(text)

    def flush(self) -> None:
        message = getattr(self._local, "text", "").rstrip()
        self._local.text = ""
        # A handler that can't write complains on stderr, which must not lead back to it.
        if not message or getattr(self._local, "is_emitting", False):
            return
        level = _LABELS.get(message.partition(": ")[0], logging.INFO)
        self._local.is_emitting = True
        try:
            self._emit(logging.LogRecord("grampus", level, "", 0, message, None, None))
        finally:
            self._local.is_emitting = False
