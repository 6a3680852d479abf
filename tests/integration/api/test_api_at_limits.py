"""No operation of the API holds up a server, even with a ledger and inputs at the limits.

`limits/` has the cases, the budgets, and a program that measures selected operations.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest

ROUNDS = 3


def measure(folder, *operations):
    """In a new process, so that every cache is cold, and no other test's threads count."""
    command = [sys.executable, "-m", "tests.integration.limits.measure", folder, *operations]
    subprocess.run(command, cwd=Path(__file__).parents[3], check=True)
    report = json.loads((folder / "report.json").read_text())
    assert not report["broken"], "\n".join(report["broken"])
    assert not report["missing"], "these operations need a case in tests/integration/limits/"
    return set(report["over"])


@pytest.mark.limits
@pytest.mark.timeout(3000)
def test_every_operation_stays_within_its_budgets(tmp_path):
    over = measure(tmp_path)
    # A busy machine can distort one measurement. A costly request is over its budget each time.
    for _ in range(ROUNDS - 1):
        if over:
            over &= measure(tmp_path, *over)
    assert not over
