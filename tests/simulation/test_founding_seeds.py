"""Founding from a secret and replacement of emptied servers, under faults."""

from __future__ import annotations

import pytest

from grampus.ledger.versions import OLDEST_APPLIED, newest
from grampus.server.bootstrap import assembly_rules
from tests.simulation.play import Seeds, in_turn, soaks
from tests.support.simulators.cluster.founding import MODULE, FoundingCluster, run_seed
from tests.support.simulators.world.seed_runner import play

pytestmark = pytest.mark.raft
SEEDS = Seeds(run_seed, MODULE)
#: Together, these seeds found a cluster, replace a server and lose a majority.
COVERING = (3, 4, 7, 10)


@pytest.mark.more_seeds
def test_servers_found_one_cluster_and_replace_emptied_ones():
    seen = SEEDS.end_well(COVERING)
    assert all(seen[event] for event in ("founded", "replaced", "majority lost"))
    assert seen[f"ended at version {newest()}"] > seen[f"ended at version {OLDEST_APPLIED}"]


@pytest.mark.rotates("seed")
@pytest.mark.parametrize("seed", COVERING)
def test_the_covering_seeds_end_well_in_turn(seed):
    SEEDS.end_well([seed])


class LonelyFounder(FoundingCluster):
    """The founder is emptied and cut off, and nothing else goes wrong."""

    def _schedule(self):
        cuts = {frozenset(("a", other)) for other in "bcde"}
        self.world.call_after(15, lambda: self.world.partition.update(cuts))
        self.world.call_after(15, lambda: self._empty_folder("a"))


def test_silence_founds_no_cluster_and_the_simulation_would_notice(monkeypatch):
    outcome = play(LonelyFounder, 1)
    assert (outcome.error, outcome.counts["replaced"]) == ("", 1)
    monkeypatch.setattr(assembly_rules, "_obstacle", lambda *_: "")
    assert "a second cluster" in play(LonelyFounder, 1).error


@in_turn([1], size=1)
def test_further_seeds_end_well(seeds):
    SEEDS.end_well(seeds)


@soaks
def test_new_seeds():
    SEEDS.soak()
