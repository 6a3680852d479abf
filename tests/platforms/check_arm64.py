"""A single node on an emulated ARM64 machine."""

from __future__ import annotations

from contextlib import closing

import pytest

from tests.platforms import debian, programs
from tests.platforms.guest import ArmQemu
from tests.platforms.operating import UNDISTURBED, WORK, Operator

GRAMPUS = "/opt/grampus/bin/grampus"
_CACHED = f"""
workflow: cached
tasks:
  read: {{cache: true, shell: cat {WORK}/input}}
"""


@pytest.fixture
def guest(tmp_path):
    with closing(ArmQemu(tmp_path, debian.arm_system(), programs.arm_installation())) as guest:
        guest.boot()
        yield guest


def start_node(guest) -> str:
    """Returns its process ID."""
    return guest.sh(f"{GRAMPUS} up --data /data --slots 2 &>> /var/log/grampus.log & echo $!")


def test_a_node_runs_tasks_caches_them_and_takes_them_over(guest):
    assert guest.sh("uname -m") == "aarch64"
    guest.write(f"{WORK}/input", "1")
    process = start_node(guest)
    node = Operator(guest, GRAMPUS, "http://127.0.0.1:8470", "/data")
    node.wait_for_workers()
    node.publish(cached=_CACHED)
    node.check_new_work()

    def is_reused():
        run = node.start("cached")
        node.succeeded(run)
        return node.get(f"/runs/{run}/tasks/read")["reason"].startswith("cached from run")

    assert not is_reused()
    assert is_reused()
    guest.write(f"{WORK}/input", "2")
    assert not is_reused()

    task = node.hold()
    guest.sh(f"kill -KILL {process}")
    start_node(guest)
    node.wait_for_workers()
    assert task.finish() == UNDISTURBED
