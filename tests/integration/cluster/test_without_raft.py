"""Tests that a standalone node runs without the package grampus_raft."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

_BLOCKED = "import sys; sys.modules['grampus_raft'] = None; "


@pytest.mark.parametrize(
    "module", ["grampus.processes.up", "grampus.cli.main", "grampus.cli.commands.up"]
)
def test_a_standalone_node_can_be_imported_without_grampus_raft(module: str) -> None:
    command = [sys.executable, "-c", f"{_BLOCKED}import {module}"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr


def test_a_server_of_a_cluster_reports_the_missing_package(tmp_path: Path) -> None:
    arguments = f"server start --data {tmp_path} --listen 127.0.0.1:0 --name a --init"
    script = (
        f"{_BLOCKED}sys.argv = ['grampus', *{arguments.split()}]; "
        "from grampus.cli.main import main; sys.exit(main())"
    )
    command = [sys.executable, "-c", script]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == 2
    assert "needs grampus_raft, which is not installed" in done.stderr
    sources = Path(__file__).parents[3]
    line = shlex.join([sys.executable, "-m", "pip", "install", f"{sources}/raft"])
    assert f" run: {line}\n" in done.stderr
    assert "Traceback" not in done.stderr


def test_a_server_names_an_old_extension_before_it_imports_it(tmp_path: Path) -> None:
    record = tmp_path / "grampus_raft-0.1.0.dist-info"
    record.mkdir()
    (record / "METADATA").write_text("Name: grampus-raft\nVersion: 0.1.0\n")
    (tmp_path / "grampus_raft.py").touch()
    arguments = f"server start --data {tmp_path}/data --listen 127.0.0.1:0 --name a --init"
    command = [sys.executable, "-m", "grampus.cli.main", *arguments.split()]
    env = os.environ | {"PYTHONPATH": str(tmp_path)}
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=60)
    assert done.returncode == 2
    assert "grampus_raft 0.1.0 is too old" in done.stderr
    assert not (tmp_path / "data").exists()
