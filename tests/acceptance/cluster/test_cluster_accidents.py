"""All servers get new addresses, and the leader's disk fills up while a follower is frozen."""

import shutil

import pytest

from tests.acceptance.cluster.test_cluster_logs import small_disk as small_disk
from tests.support.ports import free_ports
from tests.support.processes.cluster import site
from tests.support.waiting import PATIENCE, until

pytestmark = [pytest.mark.raft, pytest.mark.timeout(400)]

SIZE = 20_000_000
FLOW = f"""
from grampus import task, workflow

@task
def make() -> bytes:
    return b"x" * {SIZE}

@task(group="readers")
def measure(data: bytes) -> int:
    return len(data)

@workflow
def flow():
    return measure(make())
"""


def test_all_servers_move_even_to_each_others_addresses(tmp_path):
    with site(tmp_path, tls=True) as ground:
        ground.grow()
        with ground.client(PATIENCE) as client:
            client.kv.put("/colour", "blue")
        for name in "abc":
            ground.kill(name)
        ground.ports = dict(zip("abc", (ground.ports["b"], *free_ports(2)), strict=True))
        new = ",".join(map(ground.address, "abc"))
        alone = ground.launch("a")
        until(lambda: "pass those with --join" in alone.said())
        for node in (alone, ground.launch("b", "--join", new), ground.launch("c", "--join", new)):
            node.ready()
        wanted = set(map(ground.address, "abc"))
        until(lambda: {each.address for each in ground.settled(3).members} == wanted)
        with ground.client(PATIENCE) as client:
            assert client.kv.get("/colour").value == b"blue"


def test_a_full_leader_and_a_frozen_follower_hold_up_no_reader(tmp_path, small_disk):
    (small_disk / "blobs").mkdir()
    with site(tmp_path, tls=True) as ground:
        ground.found().stop()
        shutil.rmtree(tmp_path / "a/blobs")
        (tmp_path / "a/blobs").symlink_to(small_disk / "blobs")
        (small_disk / "filler").write_bytes(bytes(85 << 20))
        ground.launch("a").ready()
        for name in "bc":
            ground.join(name).ready()
        ground.settled(3)
        ground.worker("writer")
        with ground.client(PATIENCE, servers="a") as client:
            client.apply(ground.write("flow.py", FLOW))
            run = client.submit("flow")
            until(lambda: client.task(run, "make").state == "SUCCEEDED")
            if ground.leader() != "a":
                client.change_member("a", "transfer")
            ground.hold("b")
            ground.worker("reader", "--group", "readers")
            assert client.wait(run, PATIENCE).state == "SUCCEEDED"
            assert client.result(run, "measure") == SIZE
            assert len(client.result(run, "make", unpickle=True)) == SIZE
