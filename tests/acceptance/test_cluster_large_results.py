"""A data frame passes between two workers while the leader is killed."""

import re
from pathlib import Path

import pytest

from tests.acceptance.cluster import site
from tests.acceptance.node import until

pytestmark = pytest.mark.raft

FLOW = """
import re
from pathlib import Path
from grampus import task, workflow

@task(group="maker")
def make(rows: int):
    import numpy as np, pandas as pd
    return pd.DataFrame({name: np.arange(rows) for name in "abcdefghij"}, copy=False)

@task(group="user")
def add(frame):
    total = int(frame["j"].sum())
    return [total, int(re.search(r"RssAnon:\\s*(\\d+)", Path("/proc/self/status").read_text())[1])]

@workflow
def pair(rows: int):
    add(make(rows))
"""


def peak_mib(node):
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) >> 10


@pytest.mark.parametrize(
    "size",
    [40_000_000, pytest.param(2 * 10**9, marks=[pytest.mark.peers, pytest.mark.timeout(1200)])],
)
def test_the_upload_goes_to_the_next_leader_and_no_task_runs_twice(tmp_path, size):
    rows = size // 80
    with site(tmp_path) as three:
        three.grow()
        for name in ("maker", "user"):
            three.worker(name, "--group", name)
        with three.client(timeout=60) as client:
            client.apply(three.write("pair.py", FLOW))
            leader = three.leader()
            # The folder's time shows an upload even if that is over before we look.
            incoming = three.folder_of(leader) / "blobs/incoming"
            before = incoming.stat().st_mtime_ns
            run = client.submit("pair", {"rows": rows}).id
            until(lambda: incoming.stat().st_mtime_ns != before, 300)
            three.kill(leader)
            assert client.wait(run, 900).state == "SUCCEEDED"
            total, private_kib = client.result(run, "add")
            assert total == rows * (rows - 1) // 2
            assert [len(client.task(run, name).attempts) for name in ("make", "add")] == [1, 1]
            assert client.result_info(run, "make").preview.shape == (rows, 10)
            # The killed server counts as a follower now, and a worker may try it first.
            for _ in range(2):
                rows += 1
                assert (
                    client.wait(client.submit("pair", {"rows": rows}).id, 900).state == "SUCCEEDED"
                )
        for worker in three.workers.values():
            assert "went through the follower" in worker.said()
        nodes = three.servers | three.workers
        peaks = {name: peak_mib(node) for name, node in nodes.items() if name != leader}
        print(f"peak MiB: {peaks}; private MiB of the reading task: {private_kib >> 10}")
        assert max(peaks.values()) < 500
        assert private_kib < 200_000
