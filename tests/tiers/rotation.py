"""Lets the variants of a test take turns in CI, depending on the commit.

A test marked `rotates("kind")` runs with one value of its parameter `kind`, plus the values listed
in `always`. Its other parameters keep all their values. Within a file, each test starts one variant
further than the previous one, so a file with several such tests covers every variant in each run.
If you name several parameters, their combinations take turns. With `every=3`, a third of the values
run, which suits long lists.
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


def _groups(items):
    """Returns the lists of cases that take turns with each other."""
    groups = defaultdict(list)
    for item in items:
        if marker := item.get_closest_marker(MARKER):
            others = dict(item.callspec.params)
            values = [others.pop(name) for name in marker.args]
            if values[0] not in marker.kwargs.get("always", ()):
                every = marker.kwargs.get("every")
                groups[item.path, every, item.originalname, repr(others)].append(item.nodeid)
    return groups


def left_out(items, turn):
    """Returns the IDs of the cases that don't run in this turn."""
    if turn is None:
        return set()
    found, offsets = set(), Counter()
    for (file, every, *_), variants in _groups(items).items():
        every = min(every or len(variants), len(variants))
        del variants[(turn + offsets[file]) % every :: every]
        offsets[file] += 1
        found.update(variants)
    return found
