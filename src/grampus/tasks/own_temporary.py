"""Leads an attempt to its own temporary folder (`worker/staging/temporary_folders.py`).

A fork can't start with its own `TMPDIR`, so the runner sets it before any code of the user runs.

The modules of a shared process may keep a folder's path, or files in it. So the process locks each
folder that it enters until it exits, and only moves on to the next one if that isn't empty.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Container, Mapping

from grampus.system.portable import lock_file

#: The variable with the folder.
TEMPORARY = "GRAMPUS_TMP"
#: The variable that is set if all attempts of the worker share its `TMPDIR`.
SHARES_TMPDIR = "GRAMPUS_SHARES_TMPDIR"

#: Each held folder costs a descriptor. After this many, a shared process stays in the last one.
_MAX_HELD = 32

#: The folders that this shared process holds.
_held: list[str] = []


def temporary_variables(env: Mapping[str, str], declared: Container[str] = ()) -> dict[str, str]:
    """Returns the variables that lead to the folder in `env`, except those that a task declares.
    Without them, tmux and screen would run its commands in a server of another attempt."""
    folder = env[TEMPORARY]
    found = {"TMUX_TMPDIR": folder, "SCREENDIR": f"{folder}/screen"}
    if SHARES_TMPDIR not in env:
        found["TMPDIR"] = folder
    return {name: text for name, text in found.items() if name not in declared}


def enter_temporary_folder(declared: Container[str], *, is_shared: bool) -> None:
    # `tempfile` remembers the first folder that it has found, maybe that of a fork server or an
    # earlier attempt. Any other one is the choice of a shared process's module.
    if (tempfile := sys.modules.get("tempfile")) and (not _held or tempfile.tempdir in _held):
        vars(tempfile)["tempdir"] = None
    if is_shared and len(_held) < _MAX_HELD and not (_held and _is_empty(_held[-1])):
        _held.append(os.environ[TEMPORARY])
        lock_file(os.open(_held[-1], os.O_RDONLY), is_shared=True)
    if _held:
        os.environ[TEMPORARY] = _held[-1]
    os.environ.update(temporary_variables(os.environ, declared))


def _is_empty(folder: str) -> bool:
    try:
        return not os.listdir(folder)
    except OSError:
        return False


def own_tmpdir() -> str:
    """Returns `TMPDIR` if it goes with this attempt, or ""."""
    folder = os.environ.get(TEMPORARY, "")
    return folder if folder == os.environ.get("TMPDIR") else ""
