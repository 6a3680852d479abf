"""Folders for the sockets of kernels, when their processes are killed."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.tasks.notebook.socket_folder import socket_folder

#: Makes a folder with a file in it, prints its path, and waits.
HOLD = """
import pathlib, sys
from grampus.tasks.notebook.socket_folder import socket_folder
with socket_folder(90, sys.argv[1]) as folder:
    pathlib.Path(folder, "kernel.json").touch()
    print(folder, flush=True)
    sys.stdin.read()
"""


@pytest.fixture
def parent() -> Iterator[str]:
    """Returns a folder with a short path."""
    with tempfile.TemporaryDirectory(prefix="t", dir="/tmp") as folder:
        yield folder


def hold(parent: str) -> tuple[subprocess.Popen[str], Path]:
    process = subprocess.Popen([sys.executable, "-c", HOLD, parent], stdin=-1, stdout=-1, text=True)
    assert process.stdout is not None
    return process, Path(process.stdout.readline().strip())


def test_the_next_start_removes_what_a_killed_process_has_left(parent: str) -> None:
    killed, left = hold(parent)
    living, used = hold(parent)
    with killed, living:
        killed.kill()
        killed.wait(60)
        assert (left / "kernel.json").exists()
        with socket_folder(90, parent) as own:
            assert {*Path(parent).iterdir()} == {used, Path(own)}
        living.communicate(timeout=60)
    assert not [*Path(parent).iterdir()]


def test_a_long_path_is_not_used(tmp_path: Path) -> None:
    long = tmp_path / ("x" * 60)
    long.mkdir()
    with socket_folder(50, str(long)) as folder:
        assert len(folder) <= 50
    assert not [*long.iterdir()]
