"""Shortens the Python tracebacks in a failed task's log, so that the user's own line stands out."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from itertools import groupby
from typing import NamedTuple

#: The length of a log's end, in which a frame counts once.
MAX_ENTRIES = 10
#: In an exception group, each line begins with a bar.
_FRAME = re.compile(r'(?P<indent> [ |]*)File "(?P<file>.*)", line \d+')
_LIBRARY = re.compile(r"/lib(64)?/python[\d.]*t?/|[/\\](site|dist)-packages[/\\]|^<|\.p(x[di]|yx)$")
_LIBRARY_NAME = re.compile(r".*/(?:python[\d.]*t?|site-packages|dist-packages)/(\w+)")
#: The folder in which a worker has put the project. Without it, a path is the one in the checkout.
_WORKERS_COPY = re.compile(r'(?<=File ")[^"]*/copies/[0-9a-f]{16}/(\d+\.job/a/b/)?[^/"]+/')


class Entry(NamedTuple):
    """A frame with its source, or any other line of a log."""

    lines: list[str]
    #: Both are empty unless it is a frame.
    file: str = ""
    indent: str = ""

    @property
    def is_own(self) -> bool:
        return bool(self.file) and not is_library(self.file)


def is_library(file: str) -> bool:
    """Returns True if a frame's file belongs to Python or to an installed package."""
    return _LIBRARY.search(file) is not None


def fold_libraries(lines: Iterable[str]) -> list[Entry]:
    """Replaces each series of frames in libraries with one line. If no frame is the user's, they
    all stay, because nothing else would show where it failed."""
    entries = _read_entries(lines)
    if not any(entry.is_own for entry in entries):
        return entries
    folded: list[Entry] = []
    for folds, series in groupby(entries, lambda entry: is_library(entry.file)):
        frames = list(series)
        folded += [_summarize(frames)] if folds else frames
    return folded


def log_end(lines: Iterable[str], error: str) -> list[str]:
    """Returns the last lines, with libraries folded. `error` is why the attempt has failed.

    If its message is so long that it pushes out the user's frame, that frame comes first."""
    entries = fold_libraries(lines)
    start = max(len(entries) - MAX_ENTRIES, 0)
    own = max((index for index, entry in enumerate(entries) if entry.is_own), default=start)
    shown = entries[start:]
    if own < start and _ends_in(entries[own:], error):
        shown = [entries[own], Entry(["  ..."]), *shown]
    return [line for entry in shown for line in entry.lines]


def _read_entries(lines: Iterable[str]) -> list[Entry]:
    entries: list[Entry] = []
    for line in lines:
        if frame := _FRAME.match(line):
            entries.append(Entry([_WORKERS_COPY.sub("", line)], frame["file"], frame["indent"]))
        elif entries and entries[-1].file and line.startswith(f"{entries[-1].indent}  "):
            entries[-1].lines.append(line)
        else:
            entries.append(Entry([line]))
    return entries


def _summarize(frames: Sequence[Entry]) -> Entry:
    names = [found[1] for frame in frames if (found := _LIBRARY_NAME.match(frame.file))]
    count = "1 frame" if len(frames) == 1 else f"{len(frames)} frames"
    libraries = ", ".join(dict.fromkeys(names)) or "libraries"
    return Entry([f"{frames[0].indent}... {count} in {libraries}"])


def _ends_in(traceback: Sequence[Entry], error: str) -> bool:
    """Tells the traceback of `error` from one that the task has only logged along the way."""
    last = next((entry.lines[0] for entry in traceback if not entry.lines[0].startswith(" ")), "")
    # The traceback also names the module of the exception's class.
    name = last.partition(":")[0].rpartition(".")[2]
    return bool(name) and name in error
