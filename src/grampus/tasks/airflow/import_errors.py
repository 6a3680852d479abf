"""Shortens the traceback of a DAG file that can't be imported to one line."""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

_FRAME = re.compile(r'^  File "(.*)", line (\d+)(?:, in (.*))?\n(?:    .*\n)*', re.MULTILINE)
_PACKAGES = "/site-packages/"
#: What stays of a long message. One that quotes a command, as Cosmos's do, ends with the cause.
_HEAD, _TAIL = 250, 500


class ImportFailure(NamedTuple):
    #: In the DAG file.
    line: int | None
    #: The exception, and the other files in which it happened.
    cause: str


def read_traceback(traceback: str, path: Path, root: Path) -> ImportFailure:
    """`path` is the DAG file, and `root` the folder of its project."""
    frames = list(_FRAME.finditer(traceback))
    own = [index for index, frame in enumerate(frames) if frame[1] == str(path)]
    exception = " ".join(traceback[frames[-1].end() if frames else 0 :].split())
    if len(exception) > _HEAD + _TAIL:
        exception = f"{exception[:_HEAD]} … {exception[-_TAIL:]}"
    if not own:
        return ImportFailure(None, exception)
    helper = library = ""
    for frame in frames[own[-1] + 1 :]:
        file, line, function = frame.groups()
        if _PACKAGES in file:
            if function == "<module>":
                library = f"while importing {file.rpartition(_PACKAGES)[2]}"
        elif Path(file).is_relative_to(root):
            helper, library = f"in {Path(file).relative_to(root)}:{line}", ""
    places = ", ".join(filter(None, (helper, library)))
    return ImportFailure(
        int(frames[own[-1]][2]), f"{exception} ({places})" if places else exception
    )
