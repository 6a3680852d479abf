"""A data frame passes between two workers while the leader is killed."""

import re
import tempfile
from contextlib import suppress
from functools import partial
from pathlib import Path

import psutil
import pytest

from tests.support.processes.cluster import site
from tests.support.processes.movers import movers_below
from tests.support.processes.node import until

pytestmark = pytest.mark.raft

FLOW = """
import re
from pathlib import Path
from grampus import task, workflow

@task(group="maker")
def make(rows: int):
    import numpy as np, pandas as pd
    # Each column is a blob of its own, and has to be large enough for a stream.
    columns = {name: np.arange(rows) + n * rows for n, name in enumerate("abcd")}
    return pd.DataFrame(columns, copy=False)

@task(group="user")
def add(frame):
    total = int(frame["a"].sum())
    return [total, int(re.search(r"RssAnon:\\s*(\\d+)", Path("/proc/self/status").read_text())[1])]

@workflow
def pair(rows: int):
    add(make(rows))
"""


@pytest.fixture
def on_disk():
    """Four nodes keep three results of 2 GB each, and `tmp_path` may be in memory."""
    with tempfile.TemporaryDirectory(prefix="grampus-test-") as folder:
        yield Path(folder)


def peak_mib(node):
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) >> 10


def movers_of(node):
    return movers_below(node.process.pid)


@pytest.mark.parametrize(
    "size",
    [40_000_000, pytest.param(2 * 10**9, marks=[pytest.mark.peers, pytest.mark.timeout(1200)])],
)
def test_the_upload_goes_to_the_next_leader_and_no_task_runs_twice(on_disk, size):
    rows = size // 32
    with site(on_disk, tls=True) as three:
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
            assert client.result_info(run, "make").preview.shape == (rows, 4)
            assert movers_of(three.workers["user"])
            # The killed server counts as a follower now, and a worker may try it first.
            for _ in range(2):
                rows += 1
                assert (
                    client.wait(client.submit("pair", {"rows": rows}).id, 900).state == "SUCCEEDED"
                )
        for worker in three.workers.values():
            assert "went through the follower" in worker.said()
            assert "moves in pieces" not in worker.said()
        nodes = three.servers | three.workers
        peaks = {name: peak_mib(node) for name, node in nodes.items() if name != leader}
        print(f"peak MiB: {peaks}; private MiB of the reading task: {private_kib >> 10}")
        assert max(peaks.values()) < 500
        assert private_kib < 200_000


@pytest.mark.peers
@pytest.mark.timeout(1800)
def test_a_transfer_survives_the_death_of_each_party(tmp_path):
    def is_under_way(name):
        with suppress(FileNotFoundError):
            files = (three.folder_of(name) / "blobs/incoming").iterdir()
            return any(file.stat().st_size and file not in earlier for file in files)

    with site(tmp_path, tls=True) as three:
        three.grow()
        for name in ("maker", "user"):
            three.worker(name, "--group", name)
        with three.client(timeout=60) as client:
            client.apply(three.write("pair.py", FLOW))
            for rows, victim in enumerate(["a", "b", "c", "maker", "user"], 2_500_000):
                earlier = set(tmp_path.glob("*/blobs/incoming/*"))
                run = client.submit("pair", {"rows": rows}).id
                until(partial(is_under_way, "a" if victim == "maker" else victim), 300)
                movers = movers_of((three.servers | three.workers)[victim])
                three.kill(victim)
                if victim in three.servers:
                    three.launch(victim).ready()
                else:
                    three.worker(victim, "--group", victim)
                assert client.wait(run, 600).state == "SUCCEEDED"
                assert client.result(run, "add")[0] == rows * (rows - 1) // 2
                assert len(client.task(run, "make").attempts) == 1
                assert movers
                assert not psutil.wait_procs(movers, 90)[1]
            assert "slower path" not in str(client.cluster().advice)
