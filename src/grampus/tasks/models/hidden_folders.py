"""Warns about a version's modules that Python won't import, because another has their name."""

from __future__ import annotations

import sys
from collections.abc import Iterable
from importlib.machinery import PathFinder
from importlib.util import find_spec
from pathlib import Path


def warn_of_hidden_folders(files: Path, paths: Iterable[str]) -> None:
    """Any module wins over a folder without `__init__.py`, wherever it is on `sys.path`. Python's
    own modules did that when the model was made, too."""
    folders = {path.partition("/")[0] for path in paths if "/" in path and path.endswith(".py")}
    for name in sorted(filter(str.isidentifier, folders - sys.stdlib_module_names)):
        own = PathFinder.find_spec(name, [str(files)])
        if own is None or own.origin:
            continue
        found = (
            getattr(sys.modules[name], "__spec__", None) if name in sys.modules else find_spec(name)
        )
        if found is not None and found.origin:
            print(
                f"warning: importing {name!r} gives the model {found.origin}, not its own folder."
                f" To use the folder, create {name}/__init__.py, and add the model again",
                file=sys.stderr,
            )
