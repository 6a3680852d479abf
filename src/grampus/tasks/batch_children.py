"""Notices when an element changes what a process of an earlier one, such as a pool's, has kept."""

from __future__ import annotations

import os
from collections.abc import Set
from contextlib import suppress

from grampus.tasks.shared_state.surroundings import working_directory
from grampus.tasks.tracker import find_tracker

_THREADS = "/proc/self/task"


class BatchChildren:
    def __init__(self) -> None:
        #: These would be just as old in an element's own process.
        self._of_import = _list_children()
        self._older: set[int] = set()
        #: The variables that the last element has set, and its working directory.
        self._given: object = None
        self.may_be_stale = False

    def end_turn(self, settings: Set[object]) -> None:
        before, self._given = self._given, (frozenset(settings), working_directory())
        if self._older and before != self._given:
            self.may_be_stale = True
        # Listing them takes longer than a tiny element, and a pool's workers stay the same.
        if not self._older or not _has_child():
            self._older = _list_children() - self._of_import


def _has_child() -> bool:
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except (ChildProcessError, AttributeError):  # The latter if it isn't Linux.
        return False
    return True


def _list_children() -> set[int]:
    """Returns their process IDs. The tracker outlives every pool, but runs no code of the task."""
    found: set[int] = set()
    if _has_child() and os.path.isdir(_THREADS):
        for thread in os.listdir(_THREADS):
            with suppress(OSError), open(f"{_THREADS}/{thread}/children", "rb") as file:
                found.update(map(int, file.read().split()))
        found.discard(getattr(find_tracker(), "_pid", 0))
    return found
