"""How many random examples a test tries."""

import os
import subprocess
from pathlib import Path


def examples(count):
    """Returns half of `count`, and under `make soak` three times `count` for each minute."""
    return count * 3 * int(os.environ["SOAK"]) if "SOAK" in os.environ else (count + 1) // 2


def fresh_seeds(count):
    """Under `make soak`, returns so many consecutive seeds, from a start that the latest commit to
    the source chooses. If one of them fails, add it to the test's fixed seeds."""
    if "SOAK" not in os.environ:
        return range(0)
    command = ["git", "log", "-1", "--format=%H", "--", "src"]
    commit = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True).stdout
    first = 1_000 + int(commit[:6] or b"0", 16)
    return range(first, first + count)
