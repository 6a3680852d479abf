"""Founding from a secret and replacement of emptied servers, under faults."""

from __future__ import annotations

import pytest

from grampus.server.bootstrap import assembly_rules
from grampus.testing.cluster.founding import MODULE, run_seed
from tests.simulation.play import Seeds, soaks

pytestmark = [pytest.mark.raft, pytest.mark.faults]
SEEDS = Seeds(run_seed, MODULE)


def test_servers_found_one_cluster_and_replace_emptied_ones():
    seen = SEEDS.end_well([1, 3, 4, 7, 10])
    assert all(seen[event] for event in ("founded", "replaced", "majority lost"))


def test_the_simulation_notices_when_silence_founds_a_cluster(monkeypatch):
    monkeypatch.setattr(assembly_rules, "_obstacle", lambda *_: "")
    assert any("a second cluster" in run_seed(seed).error for seed in range(1, 200))


@soaks
def test_new_seeds():
    SEEDS.soak()
