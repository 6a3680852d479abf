"""Which test files there are, which markers they use, and how long they took.

This module imports only the standard library, because the Makefile asks it what to install:
`python -m tests.tiers.manifest WORD` prints the markers of the files that `ONLY=WORD` selects.
"""

import ast
import re
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]
DURATIONS = "tests/tiers/durations.txt"
#: Markers that take a case out of CI.
SOAK_MARKERS = ("more_seeds", "teeth", "covered_by", "limits")
OUTSIDE_CI = ("peers", *SOAK_MARKERS)
#: Helpers from other modules that apply a marker, or that try more examples in the soak.
_HELPERS = {"@soaks": "more_seeds", "in_turn(": "rotates", "examples import": "more_seeds"}
_HEAD = """\
# Seconds, which only balance the order of the files and the shards of a release. CPU time includes
# child processes. `make durations` writes the files, and `make release-report` the other jobs.
#   cpu    wall cases name
"""


class Cost(NamedTuple):
    """The cost of the cases of one file that CI runs, or of another job of a release."""

    cpu: float
    wall: float
    cases: int
    #: The markers that the file uses. They come from its source, and not from the table.
    markers: tuple[str, ...] = ()


def parse(text):
    rows = (line.split() for line in text.splitlines() if line and not line.startswith("#"))
    return {name: Cost(float(cpu), float(wall), int(cases)) for cpu, wall, cases, name in rows}


def read_durations(root=ROOT):
    path = root / DURATIONS
    return parse(path.read_text()) if path.exists() else {}


def update_durations(measured, root=ROOT):
    """Writes new costs into the table, and drops the rows of files that are gone."""
    lines = []
    for name, cost in sorted((read_durations(root) | measured).items()):
        file = name.rpartition(":")[2]
        if not file.endswith(".py") or (root / file).exists():
            lines.append(f"{cost.cpu:7.2f} {cost.wall:7.1f} {cost.cases:5} {name}\n")
    (root / DURATIONS).write_text(_HEAD + "".join(lines))


def read(root=ROOT):
    """Returns the cost and the markers of every test file. One that CI leaves out has no cases, and
    one that the table lacks counts as cheap."""
    durations, costs = read_durations(root), {}
    for file in files_of_tests(root):
        cost = durations.get(file, Cost(1, 1, 1)) if is_in_ci(file, root) else Cost(0, 0, 0)
        costs[file] = cost._replace(markers=tuple(sorted(markers_of(file, root))))
    return costs


def markers_of(file, root=ROOT):
    """Reads the markers without importing the file, which may need a heavy program."""
    source = (root / file).read_text()
    found = set(re.findall(r"\bmark\.(\w+)", source))
    found |= {marker for helper, marker in _HELPERS.items() if helper in source}
    if file.startswith("tests/browser/"):
        found.add("browser")
    return found - {"parametrize", "skipif", "timeout", "usefixtures", "filterwarnings"}


def has_tests_for_ci(source, name=""):
    """Returns whether any test, or the one with this name, has no marker of `OUTSIDE_CI`."""

    def is_outside(nodes):
        texts = [ast.unparse(node).partition("parametrize(")[0] for node in nodes]
        return any(f"mark.{name}" in text for name in OUTSIDE_CI for text in texts)

    tree = ast.parse(source)
    assignments = [each for each in tree.body if isinstance(each, ast.Assign)]
    if is_outside(each for each in assignments if ast.unparse(each.targets[0]) == "pytestmark"):
        return False
    return any(
        each.name.startswith("test")
        and name in ("", each.name)
        and not is_outside(each.decorator_list)
        for each in ast.walk(tree)
        if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef)
    )


def is_in_ci(file, root=ROOT):
    if markers_of(file, root).isdisjoint(OUTSIDE_CI):
        return True
    return has_tests_for_ci((root / file).read_text())


def files_of_tests(root=ROOT):
    """Returns every file that pytest would collect."""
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
    print(*sorted({marker for file in files_with(sys.argv[1]) for marker in markers_of(file)}))
