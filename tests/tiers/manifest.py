"""What each test file costs, and the tier that follows from it.

`make costs` writes `manifest.txt`. This module imports only the standard library, because the
Makefile asks it what to install: `python -m tests.tiers.manifest WORD` prints the markers of the
files that `ONLY=WORD` selects.
"""

import re
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]
MANIFEST = Path(__file__).with_name("manifest.txt")
#: The stories on a real node belong to `make test`, whatever they cost.
STORIES = "tests/stories/"
#: A quick file may take this much CPU time, plus an allowance for each of its cases.
QUICK_SECONDS, QUICK_SECONDS_PER_CASE = 0.5, 0.01
#: It may also wait for this long.
QUICK_WAIT_SECONDS = 2.0
#: Markers that take a case out of CI. Except for `rotates`, the others name something to install.
SOAK_MARKERS = ("more_seeds", "teeth", "covered_by")
OUTSIDE_CI = ("peers", *SOAK_MARKERS)
_HEAD = """\
# Written by `make costs`. CPU time includes all child processes. Times are in seconds.
# tier    cpu    wall cases file markers
"""


class Cost(NamedTuple):
    """The cost of the cases of one file that CI runs."""

    cpu: float
    wall: float
    cases: int
    #: Markers of any of its cases.
    markers: tuple[str, ...] = ()


def tier_of(file, cost):
    if cost.cases == 0:
        return "peers" if "peers" in cost.markers else "soak"
    if file.startswith(STORIES):
        return "quick"
    needs_only_python = set(cost.markers) <= {*OUTSIDE_CI, "rotates"}
    is_cheap = cost.cpu <= QUICK_SECONDS + QUICK_SECONDS_PER_CASE * cost.cases
    waits_little = cost.wall <= 2 * cost.cpu + QUICK_WAIT_SECONDS
    return "quick" if needs_only_python and is_cheap and waits_little else "slow"


def parse(text):
    costs = {}
    for line in text.splitlines():
        if line.strip() and not line.startswith("#"):
            _, cpu, wall, cases, file, *markers = line.split()
            costs[file] = Cost(float(cpu), float(wall), int(cases), tuple(markers))
    return costs


def render(costs):
    lines = []
    for file, cost in sorted(costs.items()):
        # The tier has to follow from the numbers as they are written.
        cost = cost._replace(cpu=round(cost.cpu, 2), wall=round(cost.wall, 1))
        numbers = f"{tier_of(file, cost):5} {cost.cpu:7.2f} {cost.wall:7.1f} {cost.cases:5}"
        lines.append(" ".join([numbers, file, *cost.markers]) + "\n")
    return _HEAD + "".join(lines)


def read(path=MANIFEST):
    return parse(path.read_text())


def files_of_tests(root=ROOT):
    """Returns every file that pytest would collect, whether or not the manifest lists it."""
    found = [*root.glob("tests/**/test_*.py"), *root.glob("tests/**/*_test.py")]
    return sorted({path.relative_to(root).as_posix() for path in found})


def files_with(word, root=ROOT):
    """Returns the files that have `word` in their path, or in the name of a test."""
    if "::" in word:  # The ID of a test, as pytest prints it.
        return [file for file in files_of_tests(root) if file.endswith(word.partition("::")[0])]
    name = re.compile(r"^\s*(?:async )?def (test_\w*)", re.MULTILINE)
    return [
        file
        for file in files_of_tests(root)
        if word in file or any(word in each for each in name.findall((root / file).read_text()))
    ]


if __name__ == "__main__":
    recorded = read()
    selected = [recorded[file] for file in files_with(sys.argv[1]) if file in recorded]
    print(*sorted({marker for cost in selected for marker in cost.markers}))
