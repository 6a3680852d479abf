"""The sources of the web console pass their own checks, and the committed files come from them."""

from __future__ import annotations

import filecmp
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.requirements import CONSOLE

pytestmark = pytest.mark.nodejs
BUILT = CONSOLE.parent / "src/grampus/console/static"


def run(*command: str | Path) -> str:
    done = subprocess.run(command, cwd=CONSOLE, capture_output=True, text=True, timeout=240)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize("script", ["check", "test"])
def test_sources_pass(script: str) -> None:
    run("npm", "run", "--silent", script)


def test_committed_files_are_those_of_a_new_build(tmp_path: Path) -> None:
    run("npm", "run", "--silent", "build", "--", "--outDir", tmp_path, "--emptyOutDir")
    names = {path.name for path in tmp_path.iterdir()}
    assert names | {"sources.sha256"} == {path.name for path in BUILT.iterdir()}
    _, differ, errors = filecmp.cmpfiles(tmp_path, BUILT, names, shallow=False)
    assert not differ + errors, "run `make console` and commit the result"


def test_types_are_those_of_the_api(tmp_path: Path) -> None:
    document, types = tmp_path / "openapi.json", tmp_path / "schema.ts"
    document.write_text(run(sys.executable, "openapi.py"))
    run("node_modules/.bin/openapi-typescript", document, "-o", types, "--alphabetize")
    committed = (CONSOLE / "src/api/schema.ts").read_text()
    assert types.read_text() == committed, "the API has changed: run `make console`"
