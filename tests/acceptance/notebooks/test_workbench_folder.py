"""`grampus workbench .` in a git checkout, and `grampus interpreter clean`, on a real node."""

from __future__ import annotations

import json
import signal
import subprocess
import uuid
from pathlib import Path

import psutil
import pytest

from tests.support.ports import free_port
from tests.support.processes.node import Ground, until

pytestmark = pytest.mark.workbench
PATIENCE = 120


def test_a_checkout_is_synced_until_ctrl_c(tmp_path):
    ground, folder = Ground(tmp_path), tmp_path / "churn"
    ground.env["HOME"] = str(tmp_path / "home")
    folder.mkdir()
    for name, text in {"helpers.py": "X = 1", "key.json": "{}", ".gitignore": "key.json"}.items():
        (folder / name).write_text(text)
    (folder / ".env").write_text("PASSWORD=1")

    def git(*words):
        return subprocess.check_output(["git", *words], cwd=folder, env=ground.env, text=True)

    git("init", "-q")
    before = git("status", "--short")
    with ground.up("--listen", f"127.0.0.1:{free_port()}"), ground.client(PATIENCE) as client:

        def start_terminal(note):
            id = client.interpreters.start(str(uuid.uuid4()), kernel="terminal", note=note).id
            until(lambda: client.interpreters.get(id, wait=5).state == "READY", PATIENCE)
            return id

        def shell_folders():
            ends = ("sh", "startup/bashrc", "_GRAMPUS_FIRST")
            shells = [p for p, line in ground.processes().items() if line.strip().endswith(ends)]
            return [psutil.Process(pid).cwd() for pid in shells]

        asked = ground.cli("workbench", str(folder))
        assert asked.returncode == 2
        assert "uploads 3 files" in asked.stderr
        assert "although git ignores them: key.json" in asked.stderr
        assert list(client.notes.list()) == []
        assert not (folder / ".grampus-copy").exists()

        command = [*ground.base_command, "workbench", ".", "--yes", "--no-browser"]
        with subprocess.Popen(command, cwd=folder, env=ground.env, stdout=subprocess.PIPE) as sync:
            try:
                assert b"churn" in sync.stdout.readline()
                names = [each.path for each in client.notes.list("churn")]
                assert names == ["churn/.gitignore", "churn/helpers.py", "churn/key.json"]
                # As `git clean -x` does.
                (folder / ".grampus-copy").rename(tmp_path / "cleaned")
                until((folder / ".grampus-copy" / "cluster").exists, PATIENCE)
                inside = start_terminal("churn/terminal")
                assert shell_folders() == [str(folder)]
                outside = start_terminal("terminal")
                client.notes.put("churn/helpers.py", "X = 2", replace=True)
                until(lambda: (folder / "helpers.py").read_text() == "X = 2", PATIENCE)
                (folder / "key.json").write_text("[]")
            finally:
                sync.send_signal(signal.SIGTERM)
            assert sync.wait(PATIENCE) == 0
        assert client.notes.get("churn/key.json").content == b"[]"
        assert client.interpreters.get(inside).state == "ENDED"
        assert git("status", "--short") == before
        kept = (folder / ".grampus-copy").rglob("*helpers.py")
        assert [each.read_text() for each in kept] == ["X = 1"]

        (copy,) = shell_folders()
        Path(copy, "link").symlink_to("nowhere")
        client.interpreters.stop(outside)
        until(lambda: not client.interpreters.list(), PATIENCE)
        assert "1 file only on" in ground.cli("interpreter", "list").stderr
        (listed,) = json.loads(ground.cli("interpreter", "clean", "--yes", "-o", "json").stdout)
        assert (listed["only_here"], listed["removed"]) == (["link"], False)
        assert ground.cli("interpreter", "clean", "people/user", "--yes").returncode == 0
        assert not Path(copy).exists()
        assert client.interpreters.copies() == []
