"""Compares the differences that a test has found with those in `differences.toml`."""

from fnmatch import fnmatchcase
from pathlib import Path
from typing import Literal

import msgspec

FILE = Path(__file__).with_suffix(".toml")


class Difference(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The top of `differences.toml` describes the fields."""

    keys: tuple[str, ...]
    releases: tuple[str, ...]
    kind: Literal["correction", "addition"]
    reason: str
    changelog: str = ""
    needs: str = ""
    today: str = ""
    restores: str = ""


class _File(msgspec.Struct, forbid_unknown_fields=True):
    difference: list[Difference] = []


def read_differences():
    return msgspec.toml.decode(FILE.read_bytes(), type=_File).difference


def patterns_for(test, release, lacking=()):
    """Returns the listed keys of a test, such as "readers", for a release, such as "0.5.0"."""
    return [
        pattern
        for each in read_differences()
        if release in each.releases and each.needs not in lacking
        for pattern in each.keys
        if pattern.startswith(test)
    ]


def unexplained(keys, patterns):
    """Returns the keys that no pattern matches."""
    return sorted(key for key in keys if not any(fnmatchcase(key, each) for each in patterns))


def unused(keys, patterns):
    """Returns the patterns that match no key."""
    return [each for each in patterns if not any(fnmatchcase(key, each) for key in keys)]
