"""Adds the fix to a failure that isolation may have caused."""

from __future__ import annotations

import os
import re
import shutil
import sys
from collections.abc import Iterator
from itertools import islice

from grampus.worker.process.isolation.landlock import list_split_folders
from grampus.worker.process.isolation.walls import is_within
from grampus.worker.teams.reach import follow_links
from grampus.worker.teams.view import TeamView

_PATH = re.compile(
    r"(?<=')/[^'\n\0]+(?=')|(?<![\w/.:~-])/[^\s\0'\"`:,;()\N{RIGHT SINGLE QUOTATION MARK}]+"
)
#: How a shell and a shim say that they can't run a program.
_PROGRAM = re.compile(
    r"(?<=: )[\w.-]+(?=: (?:(?:command )?not found|Permission denied))|(?<=cannot start ')[\w.-]+"
)
_REFUSAL = re.compile(r"permission denied|read-only file system", re.I)
_MAX_PATHS = 20
_SETTING = "see the worker's setting team_paths"
_EFFECTS = {"sudo: ": "Isolated tasks can't use sudo: ask an admin, or use `requires` or `image`"}
_EFFECTS_OF_MOUNTS = {
    "ross-device link": "A team's folders are separate mounts, so use shutil.move, mv or cp",
    "Bad owner or permissions on /etc/": "Tasks can't see that root owns it, so use ssh -F none",
}


def with_fix(error: str, view: TeamView) -> str:
    effects = _EFFECTS | (_EFFECTS_OF_MOUNTS if view.has_mounts else {})
    fix = next((text for sign, text in effects.items() if sign in error), "")
    for path in islice(_find_paths(error), _MAX_PATHS):
        if fix:
            break
        target = follow_links(view, path)
        fix = _explain_missing(target, view)
        if not fix and _REFUSAL.search(error):
            fix = _explain_refused(target, view)
    fix = fix or _explain_relative(error, view)
    return f"{error.removesuffix('.')}. {fix}" if fix else error


def _find_paths(error: str) -> Iterator[str]:
    yield from (path.removesuffix(".") for path in _PATH.findall(error))
    yield from filter(None, map(shutil.which, _PROGRAM.findall(error)[:1]))


def _explain_relative(error: str, view: TeamView) -> str:
    """The task may have changed its directory, so the worker can't tell where such a path leads."""
    refusal = "Read-only file system" if view.has_mounts else "Permission denied"
    in_python = rf"{refusal}: '[^/]"
    # This leaves out a script that isn't executable, and ssh's "(publickey)".
    in_shell = rf"(?:[^:] |: (?!\./))(?![^\w.]?/)\S+: {refusal}(?! \(|:)"
    if re.search(f"{in_python}|{in_shell}", error):
        return f"If that path is outside the folders of the team {view.team}, {_SETTING}"
    return ""


def _explain_missing(path: str, view: TeamView) -> str:
    if (place := view.on_disk(path)) is None:
        return f"{path} is closed to the team {view.team}: {_SETTING}"
    if (place != path or is_within(path, f"{view.top}/home")) and not os.path.exists(place):
        own = "home" if place == path else view.rule_for(path)
        return f"The team {view.team} has its own {own}. For files in the machine's, {_SETTING}"
    return ""


def _explain_refused(path: str, view: TeamView) -> str:
    given = f"{view.top}/given"
    if view.rule_for(path) in map(os.path.realpath, view.walls.read_only):
        if any(is_within(path, x) for x in (os.path.realpath(sys.prefix), f"{given}/environments")):
            return "Tasks can't change installed packages: list the ones you need in `requires`"
        if is_within(path, given):
            return "That folder is read-only: write to the task's working directory instead"
        return f"{path} is read-only for the team {view.team}: {_SETTING}"
    split = () if view.has_mounts else list_split_folders(view.walls)
    folder = path if path in split else os.path.dirname(path)
    if folder in split and os.access(folder, os.R_OK if folder == path else os.W_OK):
        return (
            f"{folder} contains a restricted path, so at the isolation level files, tasks can't"
            " list it or add to it. Use one of its subfolders, or $TMPDIR"
        )
    return ""
