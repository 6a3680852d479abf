"""Finds Grampus's files in the copy that a worker keeps of its release (`worker/release`).

The paths within a copy, and VARIABLE, are also read by `grampus/__init__.py` of later releases.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

#: Names the copy from which a process and its children import Grampus.
VARIABLE = "_GRAMPUS_RELEASE"
#: In a copy: the entry for `sys.path`. Its name tells every tool that this isn't the user's code.
SITE = "site-packages"
#: In a copy: the folder with `.dist-info`. In SITE, pip would take it for the one to upgrade.
METADATA = "metadata"
#: In a copy: two lines, with the real path of the installed package, and its `sys.prefix`.
ORIGIN = "origin"
#: The package from which this process has started.
PACKAGE = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

_given = os.environ.get(VARIABLE, "")
_folder = _given if f"{_given}/{SITE}/grampus" == PACKAGE else ""


def folder() -> str:
    """Returns the copy that this process uses, or ""."""
    return _folder


def import_root() -> str:
    """Returns the folder from which new processes should import Grampus."""
    return f"{_folder}/{SITE}" if _folder else os.path.dirname(PACKAGE)


def kept(path: str) -> str:
    """Returns the path by which new processes should open one of Grampus's files."""
    if f"{path}/".startswith(f"{PACKAGE}/"):
        return f"{import_root()}/grampus{path.removeprefix(PACKAGE)}"
    return path


def variables() -> dict[str, str]:
    """Returns the variables that make an installed release hand over to the copy."""
    return {VARIABLE: _folder} if _folder else {}


def with_own_release(env: Mapping[str, str]) -> dict[str, str]:
    """Returns `env` with this process's copy in place of another release's."""
    other = env.get(VARIABLE)
    if not other or not _folder:
        return dict(env)
    return {name: text.replace(other, _folder) for name, text in env.items()}


@contextmanager
def using(copy: str) -> Iterator[None]:
    """Makes this process use a copy of its own release, for its later imports too."""
    global _folder
    before, _folder = _folder, copy
    paths = [
        module.__path__
        for name, module in list(sys.modules.items())
        if name.partition(".")[0] == "grampus" and "__path__" in getattr(module, "__dict__", ())
    ]
    for path in paths:
        path.insert(0, kept(path[0]))
    try:
        yield
    finally:
        _folder = before
        for path in paths:
            del path[0]
