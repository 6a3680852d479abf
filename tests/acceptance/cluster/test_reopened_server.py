"""A server frees its old parts after a snapshot or a repair, and its scheduler after a term."""

import re
import sys

import pytest

from tests.acceptance import counted_parts
from tests.acceptance.storage.test_damage import Stored
from tests.support.processes.cluster import site
from tests.support.processes.node import COMMAND, PATIENCE, until

pytestmark = pytest.mark.raft


@pytest.mark.limits
def test_past_terms_and_repairs_leave_no_parts_in_memory(tmp_path):
    counting = [sys.executable, counted_parts.__file__]
    with site(tmp_path, tls=True) as cluster:
        cluster.program = lambda name: counting if name == "c" else COMMAND
        cluster.grow()

        def counts():
            return re.findall(r"replicas in memory: (\d+)", cluster.servers["c"].said())

        def repair(kind):
            stored, before = Stored(cluster, kind), counts()
            until(lambda: stored.files(cluster.folder_of("c")))
            stored.harm(cluster.folder_of("c"), "flip")
            until(lambda: stored.is_readable(cluster.client(1, servers="c")) and counts() != before)
            cluster.settled(3)

        def schedulers():
            return re.findall(r"schedulers in memory: (\d+)", cluster.servers["c"].said())[-1:]

        with cluster.client(PATIENCE) as client:
            client.change_member("c", "transfer")
            until(lambda: schedulers() == ["1"])
            client.change_member("a", "transfer")
            until(lambda: schedulers() == ["0"])
        for kind in ("ledger", "ca-key", "ledger"):
            repair(kind)
        # The timer of a request can still refer to the latest ones.
        assert int(counts()[-1]) < len(counts()), counts()
