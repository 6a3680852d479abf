"""Tells warnings from the other notes about a file. `--strict` refuses neither of them."""

from __future__ import annotations

import os
from pathlib import Path

from grampus.errors import Problem
from grampus.system.project_root import find_root, listed_in

_WARNING = "warning: "


class WarningNote(Problem):
    """A note about a likely mistake. Its text says so, because results carry notes as text."""

    def __str__(self) -> str:
        return _WARNING + super().__str__()


def has_new_checks(folder: Path) -> bool:
    """Returns True if the project around `folder` has `checks: 2`, which no project from before
    0.6.0 has. It turns the warnings that were new in that release into errors."""
    root = find_root(Path(os.path.abspath(folder)))
    try:
        return root is not None and listed_in(root, "checks") == ["2"]
    except OSError:
        return False


def labeled(notice: Problem | str) -> str:
    """Returns the line that a command prints."""
    text = str(notice)
    return text if text.startswith(_WARNING) else f"note: {text}"
