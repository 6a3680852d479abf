"""What clients and files of a node see of its start."""

from __future__ import annotations

import time
from pathlib import Path

from grampus.config import load_config
from grampus.errors import ServerUnreachable
from grampus.sdk.client import Client
from tests.acceptance.crew import node_at
from tests.support.ports import free_port
from tests.support.processes.node import PATIENCE, Ground


def test_a_client_that_was_there_first_is_let_in_from_the_first_answer_on(tmp_path: Path) -> None:
    ground, port = Ground(tmp_path), free_port()
    flags = {"server": f"http://127.0.0.1:{port}"}
    with Client(config=load_config(flags, ground.env)) as client:
        node = node_at(ground, port)
        try:
            end = time.monotonic() + PATIENCE
            while True:
                try:
                    # Any other error is one: the token is there before the port answers.
                    assert list(client.workflows()) == []
                    break
                except ServerUnreachable:
                    assert time.monotonic() < end, node.said()
            node.stop()
        finally:
            node.kill()


def test_a_node_without_tls_does_not_load_libraries_for_it(tmp_path: Path) -> None:
    """They take a tenth of the memory of a lone node."""
    ground = Ground(tmp_path)
    node = node_at(ground, free_port()).ready()
    try:
        maps = Path(f"/proc/{node.pid}/maps").read_text()
        assert "msgspec" in maps
        assert "cryptography" not in maps
        node.stop()
    finally:
        node.kill()
