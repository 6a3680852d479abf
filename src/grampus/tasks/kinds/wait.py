"""Runs `wait` tasks for a file: returns the command that checks for it, or checks in the runner."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Mapping
from typing import Any

from grampus.domain.templates.template import render
from grampus.domain.workflow import Wait
from grampus.system.kept_release import kept
from grampus.tasks.failure import NotYet, TaskFailure
from grampus.tasks.kinds import file_look

#: Matches the texts that `file_look.look` returns. One of the groups is the path.
_PATHS = re.compile(r"(?s)no (/.*)|(/.*) has [\d,]+ bytes[^/]*, and may still grow|(/.*): [^:]*")
#: Texts from this length on, in characters, may have been truncated.
_MAX_TEXT = 1_000


class StillGrows(NotYet):
    """The file is there, and may still grow."""


def argv(path: str, seen: str) -> list[str]:
    """Returns the command that checks once. `seen`: the text of the last check, or ""."""
    return [sys.executable, "-I", "-S", kept(file_look.__file__), _absolute(path), seen]


def run(action: Wait, scope: Mapping[str, Any], seen: str) -> str | list[str]:
    """Returns the path of the file or folder, or the matches of a pattern. Raises NotYet if they
    are not there, or may still grow."""
    path = _absolute(render(action.file or "", scope, quote=False))
    exception, text, output = file_look.look(path, seen)
    if exception in file_look.FAILURES:
        raise TaskFailure(text)
    if exception:
        raise StillGrows(text) if exception == StillGrows.__name__ else NotYet(text)
    return output


def path_in(seen: str) -> str:
    """Returns the path of the file from `seen`, the text of the last check; "" if it has none."""
    found = _PATHS.fullmatch(seen) if len(seen) < _MAX_TEXT else None
    return "" if found is None else next(filter(None, found.groups()))


def _absolute(path: str) -> str:
    """Returns `path` with `~` expanded. Raises TaskFailure if it is relative: it would depend on
    the folder of the attempt, which is deleted."""
    path = os.path.expanduser(path)
    if not os.path.isabs(path) or "\0" in path:
        raise TaskFailure(f"wait: {path!r} is not an absolute path")
    return path
