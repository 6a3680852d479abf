"""The built page of the console belongs to its sources."""

import subprocess
import sys
from pathlib import Path

TOP = Path(__file__).parents[3]


def test_page_was_built_from_the_present_sources() -> None:
    script = TOP / "console/fingerprint.py"
    present = subprocess.run([sys.executable, script], capture_output=True, text=True, check=True)
    built = (TOP / "src/grampus/console/static/sources.sha256").read_text()
    assert built == present.stdout, "console/ has changed: run `make console` and commit the result"
