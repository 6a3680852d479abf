"""Reads which Python a project asks for, and compares this one with it."""

from __future__ import annotations

import re
import sys
from contextlib import suppress
from pathlib import Path

from grampus.system.text_files import to_text
from grampus.system.toml_limits import load_toml

THIS_PYTHON = ".".join(map(str, sys.version_info[:3]))
PIN_FILE = ".python-version"
_MAX_BYTES = 1 << 20


def required_python(folder: Path) -> str:
    """Returns the project's `requires-python`, or ""."""
    with suppress(OSError, ValueError, KeyError, TypeError):  # uv reports a damaged file.
        wanted = load_toml(_read(folder / "pyproject.toml"))["project"]["requires-python"]
        return _checked(str(wanted))
    return ""


def pinned_python(folder: Path) -> str:
    """Returns the specifiers for the minor version in the project's `.python-version`, or ""."""
    with suppress(OSError, ValueError):
        exact = re.match(r"(?:[a-z]+[-@]?)?(\d+\.\d+)", wanted := _read_pin(folder))
        return _checked(f"=={exact[1]}.*" if exact else wanted)
    return ""


def unmet_requirement(folder: Path) -> str:
    """Describes the project's `requires-python` if this Python doesn't satisfy it; else ""."""
    wanted = required_python(folder)
    return "" if fits(wanted) else f"pyproject.toml requires Python {wanted}"


def unmet_pin(folder: Path) -> str:
    """Describes the project's `.python-version` if it asks for another minor version; else ""."""
    return "" if fits(pinned_python(folder)) else f"{PIN_FILE} asks for Python {_read_pin(folder)}"


def fits(specifiers: str) -> bool:
    """Returns True if they allow this Python. Invalid ones allow none."""
    if not specifiers:
        return True
    # Imported late, so that workers start quickly.
    from packaging.specifiers import InvalidSpecifier, SpecifierSet

    try:
        return THIS_PYTHON in SpecifierSet(specifiers)
    except InvalidSpecifier:
        return False


def _checked(specifiers: str) -> str:
    """Raises ValueError."""
    from packaging.specifiers import SpecifierSet

    SpecifierSet(specifiers)
    return specifiers


def _read_pin(folder: Path) -> str:
    line = re.search(r"^[ \t]*([^#\s].*)", _read(folder / PIN_FILE), re.M)
    return line[1].strip() if line else ""


def _read(path: Path) -> str:
    with path.open("rb") as file:
        return to_text(file.read(_MAX_BYTES), is_whole=False)
