"""Remembers the workflow functions of this process, for the checks that look at a whole file."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

_Declared = tuple[Callable[..., Any], Mapping[str, Any]]
#: By file and name.
_DECLARED: dict[str, dict[str, _Declared]] = {}


def remember(function: Callable[..., Any], options: Mapping[str, Any]) -> None:
    """Workers call it too. If it read `__code__`, the cache would count the whole file as used."""
    file = os.path.abspath(getattr(function, "__globals__", {}).get("__file__") or "")
    _DECLARED.setdefault(file, {})[function.__qualname__] = function, options


def declared_in(file: Path) -> list[_Declared]:
    """Returns each workflow function of a file with its options."""
    return list(_DECLARED.get(os.path.abspath(file), {}).values())
