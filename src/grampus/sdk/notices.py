"""Tells warnings from the other notes about a file."""

from __future__ import annotations

from grampus.errors import Problem

_WARNING = "warning: "


class WarningNote(Problem):
    """A note about a likely mistake. Its text says so, because results carry notes as text."""

    def __str__(self) -> str:
        return _WARNING + super().__str__()


def labeled(notice: Problem | str) -> str:
    """Returns the line that a command prints."""
    text = str(notice)
    return text if text.startswith(_WARNING) else f"note: {text}"
