"""Compares the installed packages with `constraints.txt`."""

from contextlib import suppress
from importlib.metadata import PackageNotFoundError, version

from packaging.requirements import Requirement


def find_unpinned(constraints):
    """Returns a text for each installed package that has another version than its pin."""
    lines = constraints.read_text().splitlines() if constraints.exists() else []
    found = []
    for pin in map(Requirement, filter(None, (line.partition("#")[0].strip() for line in lines))):
        with suppress(PackageNotFoundError):
            installed = version(pin.name)
            if (not pin.marker or pin.marker.evaluate()) and installed not in pin.specifier:
                found.append(f"{pin.name} {installed} instead of {pin.specifier}")
    return found
