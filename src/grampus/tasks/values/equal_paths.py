"""Keeps equal paths equal: a file that reaches a task by two routes gets one path.

Files that different calls have written stay apart, even with the same name and content.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import Protocol

#: Splits a name in an archive into the folder of the task that wrote it, and the rest.
_NAME = re.compile(r"(own|received/(?:.*/)?input\.\d+/own)/(.+)", re.DOTALL)
_MAX_CANDIDATES = 20


class Files(Protocol):
    folder: Path

    def outermost(self, name: str) -> str: ...
    def equals(self, name: str, path: Path) -> bool: ...


class KnownPaths:
    def __init__(self) -> None:
        #: Set while the element of a `map` is read, whose list may be another input.
        self.is_item = False
        #: The folders that stand for those of earlier tasks, by the names at their top.
        self._folders = defaultdict[str, dict[Path, None]](dict)
        self._chosen: dict[Path, Path] = {}
        #: Two files of one result never share a path.
        self._taken = set[tuple[Path, Path]]()

    def path_for(self, archive: Files, name: str) -> Path:
        outermost = archive.outermost(name)
        if (own := archive.folder / outermost) not in self._chosen:
            self._chosen[own] = self._find_earlier(archive, outermost) or own
        return Path(f"{self._chosen[own]}{name[len(outermost) :]}")

    def _find_earlier(self, archive: Files, name: str) -> Path | None:
        if not (match := _NAME.fullmatch(name)):
            return None
        top, rest = match.groups()
        folders = self._folders[rest.partition("/")[0]]
        if top != "own" or self.is_item:
            for folder in self._folders.get(rest) or folders:
                path = folder / rest
                if archive.folder in folder.parents or (archive.folder, path) in self._taken:
                    continue
                if archive.equals(name, path):
                    self._taken.add((archive.folder, path))
                    return path
        for known in (folders, self._folders[rest]):
            if len(known) < _MAX_CANDIDATES:
                known[archive.folder / top] = None
        return None


KNOWN_PATHS: ContextVar[KnownPaths | None] = ContextVar("known_paths", default=None)


@contextmanager
def equal_paths() -> Iterator[KnownPaths]:
    """Results that are read in the block, and in nested ones, share their paths."""
    token = KNOWN_PATHS.set(known := KNOWN_PATHS.get() or KnownPaths())
    try:
        yield known
    finally:
        KNOWN_PATHS.reset(token)
