"""A node or worker whose disk hangs can be stopped, and says why its stop was not complete."""

from __future__ import annotations

import signal
import sys
from pathlib import Path

import pytest

from grampus.errors import GrampusError
from grampus.processes.exit_timer import STOP_TIMEOUT_S
from tests.acceptance import hanging_disk
from tests.support.processes.node import Ground, Node, until

#: The result is too large for a report, so the worker syncs it as a blob.
LARGE = """workflow: large
tasks:
  only:
    shell: printf '{"text":"%040000d"}' 1 > $GRAMPUS_OUTPUT; touch $TMPDIR/done
"""
GRACE_S = 2


def with_disk(ground: Ground, disk: Path) -> list[str]:
    """Returns the command of a program whose syncs are too slow for its event loop to await."""
    disk.write_text("0.001")
    ground.env["GRAMPUS_KILL_GRACE"] = f"{GRACE_S}s"
    return [sys.executable, hanging_disk.__file__, str(disk)]


def set_disk(disk: Path, how: str) -> None:
    aside = disk.with_suffix(".new")
    aside.write_text(how)
    aside.replace(disk)


def assert_it_gives_up(process: Node, kind: str) -> None:
    process.process.send_signal(signal.SIGTERM)
    code, said = process.ended()
    assert code == 4, said
    limit = STOP_TIMEOUT_S + GRACE_S
    assert "stopped" not in said.splitlines()
    assert f"The {kind} has not stopped within {limit:g} s, probably because its disk" in said


def test_a_node_whose_disk_hangs_ends_and_keeps_what_it_has_confirmed(tmp_path: Path) -> None:
    ground, disk = Ground(tmp_path), tmp_path / "disk"
    ground.base_command = with_disk(ground, disk)
    node = ground.start()
    try:
        node.ready()
        with ground.client() as client:
            client.kv.put("/before", b"confirmed")
        set_disk(disk, "hang")
        with ground.client(timeout=2) as client, pytest.raises(GrampusError):
            client.kv.put("/during", b"not confirmed")
        assert_it_gives_up(node, "node")
        set_disk(disk, "")
        with ground.up(), ground.client() as client:
            assert client.kv.get("/before").value == b"confirmed"
    finally:
        node.kill()
        ground.kill_all()


def test_a_worker_whose_disk_hangs_ends(tmp_path: Path) -> None:
    ground, disk = Ground(tmp_path), tmp_path / "disk"
    program = with_disk(ground, disk)
    with ground.up("--name", "n") as node, ground.client() as client:
        client.drain_worker("n")
        join = [
            "--join", f"127.0.0.1:{node.node_port() - 1}",
            "--token-file", str(ground.data / "worker-credential"),
        ]  # fmt: skip
        command = [*program, "worker", "start", "--data", str(tmp_path / "w"), "--name", "w", *join]
        worker = Node(ground, command, log="w.log")
        try:
            worker.ready(pattern="ready w\n")
            # Before it publishes its key, a new worker syncs one file on its event loop.
            ground.wait_for_worker("w")
            set_disk(disk, "hang")
            client.apply(ground.write("large.yaml", LARGE))
            client.submit("large")
            until((ground.tmp / "done").exists)
            assert_it_gives_up(worker, "worker")
        finally:
            worker.kill()
