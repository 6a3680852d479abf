"""Compares this Python with the one that a project asks for."""

from __future__ import annotations

import re
import sys
from contextlib import suppress
from pathlib import Path

from grampus.system.text_files import to_text
from grampus.system.toml_limits import load_toml

THIS_PYTHON = ".".join(map(str, sys.version_info[:3]))
_MAX_BYTES = 1 << 20


def unmet_requirement(folder: Path) -> str:
    """Describes the project's `requires-python` if this Python doesn't satisfy it; else ""."""
    with suppress(OSError, ValueError, KeyError, TypeError):  # uv reports a damaged file.
        wanted = str(load_toml(_read(folder / "pyproject.toml"))["project"]["requires-python"])
        if not _satisfies(wanted):
            return f"pyproject.toml requires Python {wanted}"
    return ""


def unmet_pin(folder: Path) -> str:
    """Describes the project's `.python-version` if it asks for another minor version; else ""."""
    with suppress(OSError, ValueError):
        if line := re.search(r"^[ \t]*([^#\s].*)", _read(folder / ".python-version"), re.M):
            wanted = line[1].strip()
            exact = re.match(r"(?:[a-z]+[-@]?)?(\d+\.\d+)", wanted)
            if not _satisfies(f"=={exact[1]}.*" if exact else wanted):
                return f".python-version asks for Python {wanted}"
    return ""


def _satisfies(specifiers: str) -> bool:
    from packaging.specifiers import SpecifierSet  # Imported late, so that workers start quickly.

    return THIS_PYTHON in SpecifierSet(specifiers)


def _read(path: Path) -> str:
    with path.open("rb") as file:
        return to_text(file.read(_MAX_BYTES), is_whole=False)
