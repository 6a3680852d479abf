"""Formats tracebacks without the frames of grampus, for people who do not know its code."""

from __future__ import annotations

import importlib
import os
from collections.abc import Iterable
from typing import TYPE_CHECKING

from grampus.tasks.failure import one_line

if TYPE_CHECKING:
    import traceback

#: The folder of grampus.
_OURS = os.path.abspath(os.path.join(__file__, "..", "..", "..")) + os.sep


def user_traceback(error: BaseException) -> str:
    """Returns the traceback as Python prints it, without the frames of grampus."""
    import traceback

    try:
        report = traceback.TracebackException.from_exception(error)
        _strip(report)
        return "".join(report.format())
    except Exception as broken:
        return f"{one_line(error)}\n(its traceback cannot be shown: {one_line(broken)})\n"


def traceback_without_text(error: BaseException) -> str:
    """Leaves out the error's text and its causes, which can quote private values."""
    import traceback

    frames = traceback.format_list(user_frames(traceback.extract_tb(error.__traceback__)))
    return f"{''.join(frames)}{type(error).__name__} (its text may quote a caller's request)\n"


def _strip(report: traceback.TracebackException) -> None:
    """Removes the frames of grampus from a traceback, and from those of its causes."""
    import traceback

    todo: list[traceback.TracebackException | None] = [report]
    while todo:
        item = todo.pop()
        if item is None:
            continue
        item.stack = traceback.StackSummary.from_list(user_frames(item.stack))
        todo += [item.__cause__, item.__context__, *(item.exceptions or ())]


def user_frames(stack: Iterable[traceback.FrameSummary]) -> list[traceback.FrameSummary]:
    """Returns the frames that are not those of grampus, nor of the import that follows them."""
    kept: list[traceback.FrameSummary] = []
    for frame in stack:
        if not frame.filename.startswith(_OURS):
            kept.append(frame)
        elif frame.name == "exec_module":  # Python only hides these for its own loaders.
            while kept and kept[-1].filename == "<frozen importlib._bootstrap>":
                kept.pop()
    while kept and kept[0].filename.startswith(("<frozen ", importlib.__file__)):
        del kept[0]
    return kept
