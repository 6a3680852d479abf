"""After a snapshot or a repair, a server constructs its parts again, and frees the old ones."""

import re
import sys

import pytest

from tests.acceptance import counted_parts
from tests.acceptance.cluster import site
from tests.acceptance.node import COMMAND, until
from tests.acceptance.test_damage import Stored

pytestmark = pytest.mark.raft


def test_repairs_leave_no_parts_in_memory(tmp_path):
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

        for kind in ("ledger", "ca-key", "ledger"):
            repair(kind)
        # The timer of a request can still refer to the latest ones.
        assert int(counts()[-1]) < len(counts()), counts()
