"""Notebooks that others have written, from the sources of packages on PyPI, by `note run`."""

from __future__ import annotations

import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from tests.support.processes.node import Ground

pytestmark = [pytest.mark.workbench, pytest.mark.peers]

PACKAGES = ("nbclient==0.11.0", "papermill==2.7.0")
#: By name of the notebook: the beginning of the error, or "" if it succeeds.
EXPECTED = {
    "Check History in Memory": "",
    "Clear Output": "",
    "Factorials": "",
    "SVG": "",
    "Skip Exceptions with Cell Tags": "",
    "Unicode": "",
    "update-display-id": "",
    "Autokill": "the kernel ended while cell [1] ran",
    "Disable Stdin": "cell [1] failed: StdinNotImplementedError",
    "nb_version_4.4": "",
    "simple_execute": "",
    "sysexit0": "",
    "sysexit1": "cell [2] failed: SystemExit: 1",
    "line_magic_error": "cell [1] failed: UsageError",
}


def notebooks(folder: Path) -> dict[str, Path]:
    """Downloads the packages, and returns their notebooks by name."""
    for package in PACKAGES:
        name = package.partition("=")[0]
        command = [sys.executable, "-m", "pip", "download", "-q", "--no-deps", "--no-binary", name]
        subprocess.run([*command, "-d", str(folder), package], check=True, timeout=200)
    for archive in list(folder.glob("*.tar.gz")):
        with tarfile.open(archive) as packed:
            packed.extraction_filter = getattr(tarfile, "data_filter", None)
            packed.extractall(folder)
    return {path.stem: path for path in folder.rglob("*.ipynb")}


def test_notebooks_of_others(tmp_path: Path) -> None:
    found = notebooks(tmp_path)
    ground = Ground(tmp_path / "ground")
    with ground.up(slots=4), ground.client() as client:
        runs = {}
        for name in EXPECTED:
            client.notes.put(f"{name}.ipynb", found[name].read_bytes())
            runs[name] = client.notes.run(f"{name}.ipynb")
        ended = {name: client.wait(run) for name, run in runs.items()}
        errors = {name: run.failure.error if run.failure else "" for name, run in ended.items()}
    wrong = {
        name: errors[name]
        for name, error in EXPECTED.items()
        if not (errors[name].startswith(error) if error else errors[name] == "")
    }
    assert wrong == {}
