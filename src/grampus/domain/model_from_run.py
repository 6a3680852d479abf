"""Chooses the kept files of a task that become a version of a model."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterable

from grampus.errors import NotFound, Refused

_NAMES_SHOWN = 8
_NOTHING_KEPT = (
    "A task keeps its files only when it ends, so wait for it or cancel it. Except in a job, its"
    " `files` option must name them"
)


def left_out_names(line: str) -> list[str]:
    """Returns the paths that a line about files that weren't kept begins with."""
    return [name.partition(" and ")[0] for name in line.partition(": ")[0].split(", ")]


def choose_files(
    path: str, kept: Collection[str], left_out: Iterable[str], task: str
) -> dict[str, str]:
    """Returns the kept files at `path`, by their paths below it. That of a single file is "".

    `left_out` has the lines about the files that weren't kept, and `task` is for messages."""
    path = posixpath.normpath(path)
    prefix = "" if path == "." else f"{path}/"
    for line in left_out:
        if any(f"{name}/".startswith(prefix) for name in left_out_names(line)):
            raise Refused(
                f"{task} didn't keep all of {path} ({line}). Run it again so that it keeps these"
                " files, or add the model from inside the task"
            )
    chosen = {name[len(prefix) :]: name for name in kept if f"{name}/".startswith(prefix)}
    if not chosen:
        tops = sorted({"".join(name.partition("/")[:2]) for name in kept})
        listed = ", ".join(tops[:_NAMES_SHOWN]) + (", …" if len(tops) > _NAMES_SHOWN else "")
        has = f"It has kept {listed}" if tops else _NOTHING_KEPT
        raise NotFound(f"{task} has kept no file or folder {path[:200]}. {has}")
    for name in chosen.values():
        if not {"", ".", ".."}.isdisjoint(name.replace("\\", "/").split("/")):
            raise Refused(f"{task} has kept a file whose name a model can't have: {name!r}")
    return chosen
