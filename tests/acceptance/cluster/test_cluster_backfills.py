"""A backfill on three servers whose leader is killed, beside the schedule of the same workflow."""

from __future__ import annotations

from pathlib import Path

import pytest

from grampus.sdk.answers import Backfill
from tests.support.processes.cluster import Site, site
from tests.support.processes.node import until

pytestmark = pytest.mark.raft

FLOW = """
workflow: load
schedule: {every: 4s, overlap: skip, start: 2026-01-01}
max_active_runs: 1
params: {at: {type: str, default: "{{ tick.iso }}"}}
tasks: {one: {shell: "echo {{ params.at }}; sleep 0.2"}}
"""


@pytest.mark.covered_by(
    "unit/ledger/test_ledger_backfills.py",
    "acceptance/project/test_guides.py",
    "acceptance/cluster/test_background_loops.py::test_every_loop_of_a_cluster_completes_a_turn",
)
def test_each_tick_has_one_run_and_no_planned_run_is_left_out(tmp_path: Path) -> None:
    with site(tmp_path) as ground:
        ground.grow()
        ground.worker("w1")
        flow = ground.write("load.yaml", FLOW)
        applied = ground.cli("workflow", "apply", str(flow))
        assert applied.returncode == 0, applied.stderr
        with ground.client() as client:
            span = ("2026-01-01T00:00", "2026-01-01T00:01:59")
            id = client.backfills.start("load", *span, max_parallel=4).id
        for done in (5, 15):
            until(lambda done=done: find(ground, id).done >= done)
            leader = ground.leader()
            ground.kill(leader)
            ground.launch(leader).ready()
            ground.settled(3)
        until(lambda: find(ground, id).final)
        backfill = find(ground, id)
        assert (backfill.state, backfill.succeeded, backfill.failed) == ("SUCCEEDED", 30, 0)
        with ground.client() as client:
            runs, ticks = list(client.runs("load")), list(client.ticks("load"))
    of_backfill = [run.tick for run in runs if run.backfill]
    assert len(of_backfill) == len(set(of_backfill)) == 30
    assert {str(run.state) for run in runs if run.final} == {"SUCCEEDED"}
    planned = [run.id for run in runs if not run.backfill]
    assert len(planned) >= 2
    # A tick is skipped only because of another planned run.
    skipped = [tick.reason.split()[2] for tick in ticks if tick.outcome == "skipped"]
    assert set(skipped) <= set(planned)


def find(ground: Site, id: str) -> Backfill:
    with ground.client() as client:
        return client.backfills.show(id)
