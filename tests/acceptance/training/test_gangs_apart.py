"""Gangs on workers that can't see each other's folders."""

import os

import pytest

from tests.acceptance.crew import credential, node_at
from tests.support.ports import free_port
from tests.support.processes.node import COMMAND, Ground, Node

FLOW = """
import atexit, os, socket, time
from pathlib import Path
from grampus import context, task, workflow


def swap(text):
    address = os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"])
    if context().rank == 0:
        peer = socket.create_server(address).accept()[0]
    else:
        while (peer := socket.socket()).connect_ex(address):
            time.sleep(0.02)
    peer.sendall(text.encode())
    return peer.recv(4096).decode()


@task(nodes=2, files=["out"], grace="500ms")
def train(how: str):
    other = swap(os.getcwd())
    if how == "raise":
        atexit.register(time.sleep, 600)
        if context().rank:
            raise ValueError("bad shard")
    out = Path(other if how == "across" and "/w2/" in other else "", "out")
    out.mkdir(parents=True)
    (out / f"part-{context().rank}").write_text("rows")


@workflow
def gang(how: str):
    train(how)
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="a disk of its own needs root")
def test_a_gang_neither_loses_files_in_silence_nor_hangs_at_its_exit(tmp_path):
    ground, port, disk = Ground(tmp_path), free_port(), tmp_path / "w2"
    disk.mkdir()
    script = f'mount -t tmpfs -o mode=700 none {disk} && exec "$@"'
    started = [node_at(ground, port)]
    try:
        ground.url = started[0].ready().url
        command = [
            "unshare", "-m", "sh", "-c", script, "sh", *COMMAND, "worker", "start", "--name", "w2",
            "--data", str(disk), "--join", f"127.0.0.1:{port}", "--token-file", credential(ground),
        ]  # fmt: skip
        started.append(Node(ground, list(map(str, command)), log="w2.log"))
        with ground.client() as client:
            file = ground.write("gang.py", FLOW)
            across, own, raised = (
                client.wait(client.start(file, {"how": how}), timeout=90)
                for how in ("across", "own", "raise")
            )
            assert f"wrote below {disk}/" in across.reason
            assert (own.state, list(own.warnings)) == ("SUCCEEDED", [])
            assert "ValueError: bad shard" in client.task(raised, "train").reason
    finally:
        for each in started:
            each.kill()
        ground.kill_all()
