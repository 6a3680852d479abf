"""A real node gives out its GPUs, retries with more memory, and shows what tasks have used."""

import sys

import httpx

from tests.support.fakes.fake_gpus import FakeGpus
from tests.support.processes.node import Ground

FLOW = f"""
import os, subprocess
from grampus import context, task, workflow


@task(resources={{"gpu": 1}})
def on_gpu() -> list:
    return [*context().gpus, os.environ["CUDA_VISIBLE_DEVICES"]]


@task
def plain() -> str:
    return os.environ["CUDA_VISIBLE_DEVICES"]


@task(resources={{"memory": "100M", "max_memory": "1G", "cpu": 1}})
def grows() -> None:
    program = "import time; x = b'x' * 110_000_000; time.sleep(2)"
    subprocess.run([{sys.executable!r}, "-S", "-c", program])


@workflow
def limited():
    on_gpu(), plain(), grows()
"""


def test_gpus_and_limits_on_a_node(tmp_path):
    ground, gpus = Ground(tmp_path), FakeGpus(tmp_path / "gpus")
    ground.env |= gpus.env
    with ground.up("--gpus", "1") as node, ground.client() as client:
        run = client.wait(client.start(ground.write("limited.py", FLOW)), timeout=90)
        assert run.state == "SUCCEEDED", run.reason
        assert client.result(run, "on_gpu") == [gpus.uuids[1], "1"]
        assert client.result(run, "plain") == ""
        grows = next(task for task in client.tasks(run) if task.name == "grows")
        assert [attempt.cause for attempt in grows.attempts] == ["memory", ""]
        assert "ran out of memory: it may use 100 MB" in grows.attempts[0].error
        shown = ground.cli("run", "show", run.id).stdout
        assert " of 200 MB · " in shown
        headers = {"Authorization": f"Bearer {(ground.data / 'token').read_text().strip()}"}
        metrics = httpx.get(f"{node.url}/metrics", headers=headers, trust_env=False).text
        counts = [line for line in metrics.splitlines() if line.startswith("grampus_gpus{")]
        assert [line.rpartition(",")[2] for line in counts if line[-1] != "0"] == [
            'state="free"} 1'
        ]
