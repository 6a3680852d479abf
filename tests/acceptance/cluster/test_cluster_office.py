"""A server that takes office reads its ledger on a thread; workers knock at its door meanwhile."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from grampus.domain.run import RunState
from tests.support.processes.cluster import Site

pytestmark = [pytest.mark.raft, pytest.mark.timeout(300)]
HELLO = """workflow: hello
tasks:
  a: {shell: "true"}
"""


class Slow(Site):
    """Its servers take seconds to read the ledger."""

    def program(self, name: str) -> list[str]:
        return [sys.executable, str(Path(__file__).parent.with_name("slow_office.py"))]


def test_workers_come_in_while_a_new_leader_reads_its_ledger(tmp_path: Path) -> None:
    ground = Slow(tmp_path, "a")
    try:
        ground.launch("a", "--init").ready()  # `found` would wait until the ledger is read.
        ground.worker("w")
        ground.launch("a").ready()
        with ground.client() as client:
            client.apply(ground.write("hello.yaml", HELLO))
            run = client.submit("hello").id
            assert client.wait(run, timeout=60).state is RunState.SUCCEEDED
        assert ground.servers["a"].process.poll() is None
        said = (tmp_path / "a.log").read_text()
        assert "leadership begins" in said
        assert "Error" not in said
    finally:
        ground.end()
