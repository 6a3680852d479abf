"""Chooses the lines of a failed task's log that the summary of its run shows."""

from __future__ import annotations

import re

MAX_LINES = 10
_FRAME = re.compile(r'  File "(.*)", line \d+')
_LIBRARY = re.compile(r"/lib(64)?/python[\d.]*/|^<|\.px[di]$|\.pyx$")


def log_end(lines: list[str]) -> list[str]:
    """Returns the last lines. If they are only a library's part of a traceback, the user's last
    frame comes before them."""
    start = max(len(lines) - MAX_LINES, 0)
    has_library = False
    for index in reversed(range(len(lines))):
        if lines[index].startswith("Traceback"):
            break
        frame = _FRAME.match(lines[index])
        if frame and _LIBRARY.search(frame[1]):
            has_library = has_library or index >= start
        elif frame:
            if not has_library or index >= start:
                break
            own = lines[index:start]
            return [*own[:2], *(["  ..."] if own[2:] else []), *lines[start:]]
    return lines[start:]
