"""CI runs no benchmark, so a renamed function would break one unnoticed."""

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]


@pytest.mark.browser
@pytest.mark.raft
@pytest.mark.serving
def test_every_benchmark_can_be_imported():
    names = [file.stem for file in sorted(ROOT.glob("benchmarks/[a-z]*.py"))]
    assert "experiments" in names
    code = "\n".join(f"import benchmarks.{name}" for name in names)
    done = subprocess.run(
        [sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
