"""Runs `api_conformance.py` in a pytest of its own."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.peers, pytest.mark.timeout(900)]
MODULE = Path(__file__).parent.with_name("api_conformance.py")


@pytest.mark.parametrize("requests", ["random", "boundaries"])
def test_the_application_does_what_its_document_says(requests) -> None:
    plugin = ["-p", "schemathesis.pytest.plugin", "-p", "no:cacheprovider"]
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *plugin, MODULE],
        cwd=MODULE.parents[2], capture_output=True, text=True, check=False,
        env=os.environ | {"REQUESTS": requests},
    )  # fmt: skip
    assert done.returncode == 0, done.stdout
    assert " passed" in done.stdout
