"""The lines in `requires` that choose a Python, such as `python==3.13` or `python>=3.12`.

`--constraint python==3.13` only says which one to prefer, if the worker's own doesn't fit.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

#: Its name in these lines, and among pins. A pin has the minor version, and only exists if the
#: worker's own Python didn't fit.
PYTHON = "python"
#: In an attempt that runs in another Python than its worker: the minor version.
PYTHON_VARIABLE = "GRAMPUS_PYTHON"
_LINE = re.compile(r"(--constraint )?python *([<>=!~][^;]*)?")
_MINOR = re.compile(r"(==|!=)\d+(\.\d+)?")


def is_python_line(line: str) -> bool:
    return _LINE.fullmatch(line) is not None


def without_python(requires: Iterable[str]) -> list[str]:
    return [line for line in requires if not is_python_line(line)]


def python_versions(requires: Iterable[str], *, is_preference: bool = False) -> str:
    """Returns the specifiers of these lines, or "". `==3.13` means any 3.13.x."""
    lines = (line for line in map(_LINE.fullmatch, requires) if line and line[2])
    parts = [x for line in lines if bool(line[1]) == is_preference for x in line[2].split(",")]
    return ",".join(f"{part}.*" if _MINOR.fullmatch(part) else part for part in parts)
