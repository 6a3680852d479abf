"""Applies `scratch`, which names the files of a task that nobody needs."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from grampus.system.project_root import listed_in


def without_scratch(source: str, own: Sequence[str], files: list[str]) -> list[str]:
    """Returns the files that neither the task's `own` patterns match, nor the `scratch` of the
    project whose bundle is at `source`."""
    if not files:
        return files
    lines = list(own)
    with suppress(OSError):  # It may have no project file.
        lines[:0] = listed_in(Path(source), "scratch") if source else ()
    if not lines:
        return files
    from pathspec import GitIgnoreSpec

    try:
        scratch = GitIgnoreSpec.from_lines(line.removeprefix("./") for line in lines)
    except ValueError:  # Nobody may have checked them.
        return files
    return [file for file in files if not scratch.match_file(file)]
