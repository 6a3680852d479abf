"""Schedules, maps, sub-workflows, a pool, a backfill, a secret, alerts, a service and long tasks at
once, on six machines with TLS, under partitions, stops and kills. `make soak` has the long form."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.acceptance import aged
from tests.soak.cluster.checks import check_all
from tests.soak.cluster.setup import busy_cluster

pytestmark = [pytest.mark.more_seeds, pytest.mark.raft, pytest.mark.timeout(600)]


def test_everything_at_once_keeps_its_promises_under_faults(tmp_path: Path) -> None:
    with busy_cluster(tmp_path, lambda name: [sys.executable, aged.__file__]) as faults:
        faults.work.add_failure()
        for fault in (faults.kill_worker, faults.stop_leader):
            faults.work.add_work()
            fault()
            faults.heal()
        # The worker gets the grant at the latest when it registers at the next leader.
        faults.wait_for_grown_lease(100_000, 90)
        for fault in (faults.cut_leader_from_workers, faults.long_outage):
            faults.work.add_work()
            faults.work.add_failure()
            fault()
        check_all(faults.work)
