"""The newest release, and the programs of earlier ones, which come from their commits."""

import os
import shutil
import subprocess
import sysconfig
import venv
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).parents[2]
NEWEST = "f225d62"
#: No test opens an earlier release's console.
_LEFT_OUT = [":(exclude)grampus/console/static"]


def unpack_program(release, folder):
    """Returns the folder that contains the package `grampus` as it was at the commit `release`."""
    program = folder / release
    if program.exists():
        return program
    git = ["git", "-C", str(CHECKOUT)]
    if not _has_commit(git, release):
        reason = f"this checkout lacks the commit {release}; get it with: git fetch --unshallow"
        if os.environ.get("CI") == "true":
            pytest.fail(reason, pytrace=False)
        pytest.skip(reason)
    archive = subprocess.check_output([*git, "archive", f"{release}:src", "grampus", *_LEFT_OUT])
    program.mkdir(parents=True)
    subprocess.run(["tar", "-x", "-C", program], input=archive, check=True)
    return program


def _has_commit(git, commit):
    if not shutil.which("git"):
        return False
    found = subprocess.run([*git, "cat-file", "-e", f"{commit}^{{commit}}"], capture_output=True)
    return found.returncode == 0


def install(release: Path, folder: Path) -> str:
    """Returns a Python whose tasks also use the release. They don't inherit PYTHONPATH."""
    venv.create(folder, symlinks=True)
    (packages,) = folder.glob("lib/*/site-packages")
    (packages / "release.pth").write_text(f"{release}\n{sysconfig.get_path('purelib')}\n")
    return str(folder / "bin/python")
