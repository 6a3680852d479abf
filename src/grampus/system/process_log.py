"""Sets up the log of a node, in which repeated lines are counted instead of repeated."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import logging
import os
import re
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from grampus.system.log_formats import TEXT, JsonFormatter, PrintedLines
from grampus.system.recent_log import RECENT_LOG

#: A line is written this many times within `WINDOW_S` seconds. Further ones are counted.
SHOWN, WINDOW_S = 3, 60.0
#: Limits of the lines that are remembered, and of their length. Others are always written.
MAX_LINES, MAX_LENGTH = 1_000, 2_000
#: Clients connect from another port each time, which does not make it another line.
_CLIENT_PORT = re.compile(r"^(connection to \S+):\d+ ")

_LEVEL, _FORMAT = "GRAMPUS_LOG_LEVEL", "GRAMPUS_LOG_FORMAT"
#: Environment variables for the child processes that share this one's stderr.
CHILD_VARIABLES: dict[str, str] = {}

_Key = tuple[str, int, str]


@dataclass(slots=True)
class _Line:
    since: float
    count: int = 0


class RepeatFilter(logging.Filter):
    """Filter of a handler. When the window of a line ends, `emit` gets a record with its count."""

    def __init__(
        self, emit: Callable[[logging.LogRecord], object], now: Callable[[], float] = time.monotonic
    ) -> None:
        super().__init__()
        self._emit = emit
        self._now = now
        #: The oldest first.
        self._lines: dict[_Key, _Line] = {}
        self._lock = threading.RLock()

    def filter(self, record: logging.LogRecord) -> bool:
        if record.exc_info or hasattr(record, "repeats"):
            return True
        try:
            text = _CLIENT_PORT.sub(r"\1 ", record.getMessage())
        except (TypeError, ValueError):
            return True  # The handler reports wrong arguments, without raising.
        key = record.name, record.levelno, text
        with self._lock:
            self.flush()
            line = self._lines.get(key)
            if line is None:
                if len(self._lines) >= MAX_LINES or len(text) > MAX_LENGTH:
                    return True
                line = self._lines[key] = _Line(self._now())
            line.count += 1
            if line.count == SHOWN + 1:
                # Without an event loop, the count is written before the next line, or at the exit.
                with contextlib.suppress(RuntimeError):
                    left = line.since + WINDOW_S - self._now()
                    asyncio.get_running_loop().call_later(left + 0.1, self.flush)
            return line.count <= SHOWN

    def flush(self, older_than: float = WINDOW_S) -> None:
        """Forgets the lines whose window has ended, and writes their counts."""
        with self._lock:
            while self._lines:
                key, line = next(iter(self._lines.items()))
                if (age := self._now() - line.since) < older_than:
                    return
                del self._lines[key]
                if (more := line.count - SHOWN) > 0:
                    name, level, text = key
                    times = "1 more time" if more == 1 else f"{more:,} more times"
                    message = f"{text} ({times} in {min(age, WINDOW_S):.0f} s)"
                    record = logging.LogRecord(name, level, "", 0, message, None, None)
                    record.repeats = more
                    self._emit(record)


def start_logging(level: str, format: str) -> None:
    """Writes the log to stderr, as the settings `log_level` and `log_format` say.

    Libraries log only warnings and errors, because their details can contain credentials.
    `RECENT_LOG` gets the level `info` even if stderr doesn't."""
    CHILD_VARIABLES.update({_LEVEL: level, _FORMAT: format})
    stderr = logging.StreamHandler()
    stderr.setLevel(level.upper())
    for handler in (stderr, RECENT_LOG):
        handler.addFilter(RepeatFilter(handler.handle))
    atexit.register(write_counts)
    if format == "json":
        stderr.setFormatter(JsonFormatter())
        sys.stderr = PrintedLines(stderr.handle)
        logging.captureWarnings(True)
        sys.excepthook = lambda kind, error, traceback: _log_uncaught(error)
        threading.excepthook = lambda failure: _log_uncaught(failure.exc_value)
    logging.basicConfig(format=TEXT, handlers=[stderr, RECENT_LOG])
    logging.getLogger("grampus").setLevel(min(stderr.level, logging.INFO))


def write_counts() -> None:
    """Writes the counts of all repeated lines now."""
    for handler in logging.getLogger().handlers:
        for each in handler.filters:
            if isinstance(each, RepeatFilter):
                each.flush(0)


def start_child_logging() -> None:
    """Logs like the node that has started this process with `CHILD_VARIABLES`."""
    start_logging(os.environ.get(_LEVEL, "warning"), os.environ.get(_FORMAT, "text"))


def _log_uncaught(error: BaseException | None) -> None:
    logging.getLogger("grampus").error("uncaught exception", exc_info=error)
