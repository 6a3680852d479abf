"""Reads files as a checkout on Linux has them, so that a project has the same hash everywhere.

Windows has no executable bit, and git usually changes line ends there. Git's index knows both.
"""

from __future__ import annotations

import stat
from functools import cache
from pathlib import Path

from grampus.errors import UsageError
from grampus.sdk.checkout.git import find_repository, index_entries
from grampus.system.portable import IS_WINDOWS

_EXECUTABLE, _LINK = "100755", "120000"


class UnixFiles:
    """It caches what git says, so use one per bundle."""

    def __init__(self, is_windows: bool = IS_WINDOWS) -> None:
        self._is_windows = is_windows
        self._repository_of, self._entries_of = cache(find_repository), cache(index_entries)

    def read(self, path: Path) -> tuple[bytes, bool]:
        """Returns a file's content, and whether it is executable. Raises OSError and UsageError."""
        data = path.read_bytes()
        if not self._is_windows:
            return data, bool(path.stat().st_mode & stat.S_IXUSR)
        path = path.resolve()
        top = self._repository_of(path.parent)
        entry = None if top is None else self._entries_of(top).get(path)
        if entry is None:
            # Linux can't start a script whose first line ends as on Windows.
            first_line = data.partition(b"\n")[0]
            is_script = first_line.startswith(b"#!")
            entry = _EXECUTABLE if is_script else "", is_script and first_line.endswith(b"\r")
        mode, is_converted = entry
        if mode == _LINK:
            raise UsageError(
                f"{path} is a link that git checked out as a text file. Run `git config"
                " core.symlinks true` and check it out again, or exclude it"
            )
        return data.replace(b"\r\n", b"\n") if is_converted else data, mode == _EXECUTABLE
