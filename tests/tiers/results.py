"""The outcome and the cost of each test file that has run, kept in `build/test-results.jsonl`.

Each process of pytest appends a line when it finishes a file, so an interrupted run loses only the
files that were running. `make durations` runs this module, which copies the costs into the table.
"""

import hashlib
import json
import os
import subprocess
from typing import NamedTuple

from tests.tiers.manifest import ROOT, Cost, update_durations


class Result(NamedTuple):
    file: str
    #: The fingerprint of the checkout, and the ID of this run of pytest.
    tree: str
    run: str
    #: "passed", "failed", or "incomplete" if something that it needs was missing.
    outcome: str
    cost: Cost


class Results:
    def __init__(self, root):
        self.path = root / "build/test-results.jsonl"

    def add(self, result):
        self.path.parent.mkdir(exist_ok=True)
        with self.path.open("a") as file:
            # The leading newline ends a line that a kill or a full disk has cut off.
            file.write("\n" + json.dumps(result))

    def latest(self):
        """Returns the last result of each file."""
        found = {}
        for line in self.path.read_text().splitlines() if self.path.exists() else ():
            try:
                file, tree, run, outcome, (cpu, wall, cases, _) = json.loads(line)
            except ValueError:
                continue
            found[file] = Result(file, tree, run, outcome, Cost(cpu, wall, cases))
        return found

    def replace(self, results):
        self.path.parent.mkdir(exist_ok=True)
        self.path.write_text("\n".join(map(json.dumps, results)))


def fingerprint(root, without=()):
    """Returns a hash of all files that git doesn't ignore, or "" outside a git checkout."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    try:
        listed = subprocess.run(command, cwd=root, capture_output=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError):
        return ""
    names = sorted(set(filter(None, listed.split(b"\0"))))
    digest = hashlib.sha256()
    for name in names:
        path = root / os.fsdecode(name)
        if path.is_file() and os.fsdecode(name) not in without:
            digest.update(name + b"\0" + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()[:16] if names else ""


def record_durations(root):
    """Returns for how many files it did. A failed or skipped case would make a cost too low."""
    results = Results(root).latest().values()
    measured = {each.file: each.cost for each in results if each.outcome == "passed"}
    update_durations(measured, root)
    return len(measured)


if __name__ == "__main__":
    print(f"Recorded the durations of {record_durations(ROOT):,} files from their last run.")
