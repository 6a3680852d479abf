"""Tasks of a cluster add models, and every server has them, also after the leader was killed."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.processes.cluster import site
from tests.support.processes.node import until

pytestmark = pytest.mark.raft

FLOW = """
from pathlib import Path

from grampus import models, task, workflow


def predict(X):
    return X


@task
def train(weight: int) -> str:
    Path("weight.txt").write_text(str(weight))
    return models.add("delay", predict, include=["weight.txt"], alias="prod")


@workflow
def training(weight: int = 1):
    train(weight)
"""


def test_a_task_adds_models_before_and_after_the_leader_is_killed(tmp_path: Path) -> None:
    with site(tmp_path) as ground:
        ground.grow("abc")
        ground.worker("w")
        flow = ground.write("training.py", FLOW)
        with ground.client(servers="a") as client:
            client.apply(flow)

            def train(weight: int) -> object:
                run = client.submit("training", {"weight": weight})
                assert client.wait(run.id, 60).state == "SUCCEEDED"
                return client.result(run.id, "train")

            assert [train(weight) for weight in (1, 2, 1)] == ["delay@1", "delay@2", "delay@1"]
            found = client.models.show("delay@2")
        assert found.manifest is not None
        parts = [part for file in found.manifest["files"] for part in file["parts"]]
        hashes = [found.hash, *parts]
        assert len(hashes) == 3
        stores = [ground.folder_of(name) / "blobs" for name in "abc"]
        until(lambda: all((s / hash[:2] / hash).exists() for s in stores for hash in hashes))
        leader = ground.leader()
        ground.kill(leader)
        with ground.client(servers=ground.others(leader)) as client:
            assert until(lambda: train(3)) == "delay@3"
            info = client.models.info("delay")
            assert [(each.alias, each.version) for each in info.aliases] == [("prod", 3)]
