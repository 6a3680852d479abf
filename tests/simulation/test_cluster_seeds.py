"""Simulations of whole clusters with faults, by seed. A failure prints the command that repeats it.
`make soak` runs other seeds for the given number of minutes.
"""

from __future__ import annotations

import pytest

pytest.importorskip("grampus_raft", reason="the binding of Raft is not built")

from grampus.ledger.versions import OLDEST_APPLIED
from tests.simulation.play import Seeds, in_turn, soaks
from tests.support.simulators.cluster.faults import FAULT_KINDS
from tests.support.simulators.cluster.next_version import NEWEST, NEXT
from tests.support.simulators.cluster.simulation import MODULE, choose_settings, run_seed
from tests.support.simulators.world.world import World

pytestmark = pytest.mark.raft

SEEDS = Seeds(run_seed, MODULE)
BATCH = 8
#: Together, these seeds contain every fault and rare event.
COVERING = (5, 6, 7, 9, 11, 13, 15, 20, 22, 24, 37)


@pytest.mark.more_seeds
@pytest.mark.parametrize("first", range(101, 133, BATCH))
def test_a_cluster_agrees_and_answers_whatever_fails(first: int) -> None:
    SEEDS.end_well(range(first, first + BATCH))


@pytest.mark.teeth
def test_a_seed_is_one_history_of_a_cluster() -> None:
    SEEDS.is_one_history(COVERING[0])


# It computes for half a minute, and ten times as long on a busy machine.
@pytest.mark.more_seeds
@pytest.mark.timeout(1200)
def test_the_seeds_of_clusters_reach_what_they_are_for() -> None:
    seen = SEEDS.end_well(COVERING)
    wanted = [f"fault {kind}" for kind in FAULT_KINDS]
    wanted += ["answered", "read", "unknown", "nothing happened", "elections", "disk lost"]
    wanted += ["grow done", "promote done", "shrink done", "replace done", "transfer done"]
    wanted += ["snapshot installed", "power cut in a call", "stopped by a full disk"]
    wanted += ["disk hangs"]
    wanted += [
        "locks taken",
        "numbered writes",
        "session silent",
        "sessions lost",
        "changes received",
    ]
    wanted += ["compacted", "apply version raised", "marked", "mark: VersionMismatch", "downgraded"]
    assert [what for what in wanted if not seen[what]] == []
    assert seen["answered"] > 10 * seen["unknown"]
    assert seen[f"ended at version {NEXT}"] > seen[f"ended at version {OLDEST_APPLIED}"]


@pytest.mark.rotates("seed")
@pytest.mark.parametrize("seed", COVERING)
def test_the_covering_seeds_end_well_in_turn(seed):
    SEEDS.end_well([seed])


def test_a_cluster_of_the_newest_version_agrees_and_answers() -> None:
    seen = SEEDS.end_well([102])
    assert seen[f"ended at version {NEWEST}"] + seen[f"ended at version {NEXT}"] == 1


def test_most_seeds_of_a_soak_begin_at_the_newest_version() -> None:
    versions = [choose_settings(World(seed)).initial_version for seed in range(101, 133)]
    assert (versions.count(NEWEST), versions.count(OLDEST_APPLIED)) == (24, 8)


@in_turn({*range(1, 22), 29, 31, 33, 34} - set(COVERING), size=2)
def test_further_seeds_end_well(seeds):
    SEEDS.end_well(seeds)


@soaks
def test_many_other_seeds_of_clusters() -> None:
    SEEDS.soak()
