"""Lets the variants of a test take turns in CI, depending on the commit.

A test marked `rotates("kind")` runs with one value of its parameter `kind`, plus the values listed
in `always`. Its other parameters keep all their values. Within a file, each test starts one variant
further than the previous one, so a file with several such tests covers every variant in each run.
"""

import os
import subprocess
from collections import Counter, defaultdict

import pytest

MARKER = "rotates"


def current_turn(root):
    """Returns the number that selects the variants, or None to run all of them."""
    if wanted := os.environ.get("ROTATION"):
        if wanted != "all" and not wanted.isdecimal():
            raise pytest.UsageError(f"ROTATION must be a number or `all`, not {wanted!r}")
        return None if wanted == "all" else int(wanted)
    try:
        done = subprocess.run(["git", "rev-parse", "HEAD"], cwd=root, capture_output=True)
    except OSError:
        return 0
    return int(done.stdout[:4], 16) if done.returncode == 0 else 0


def left_out(items, turn):
    """Returns the IDs of the cases that don't run in this turn."""
    if turn is None:
        return set()
    groups = defaultdict(list)
    for item in items:
        if marker := item.get_closest_marker(MARKER):
            others = dict(item.callspec.params)
            if others.pop(marker.args[0]) not in marker.kwargs.get("always", ()):
                groups[item.path, item.originalname, repr(others)].append(item.nodeid)
    found, offsets = set(), Counter()
    for (file, *_), variants in groups.items():
        del variants[(turn + offsets[file]) % len(variants)]
        offsets[file] += 1
        found.update(variants)
    return found
