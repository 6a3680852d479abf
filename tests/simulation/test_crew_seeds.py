"""Simulations of workers on separate machines, by seed. A failure prints the command that repeats
it.
"""

from __future__ import annotations

import pytest

from grampus.ledger.versions import OLDEST_APPLIED, newest
from tests.simulation.play import Seeds, in_turn, soaks
from tests.support.simulators.node.worker_fleet import FAULT_KINDS, MODULE, run_seed

SEEDS = Seeds(run_seed, MODULE)
BATCH = 5
#: Together, these seeds contain every fault and rare event.
COVERING = (2, 4, 7, 11, 12, 14, 15, 17, 19, 21, 27)


@pytest.mark.more_seeds
@pytest.mark.parametrize("first", [51, 56])
def test_nothing_runs_beside_itself_whoever_falls_silent(first: int) -> None:
    SEEDS.end_well(range(first, first + BATCH))


def test_a_short_suspension_during_a_long_one_does_not_wake_the_machine() -> None:
    SEEDS.end_well([1799060982032])


@pytest.mark.teeth
def test_a_seed_is_one_history() -> None:
    SEEDS.is_one_history(COVERING[0])


@pytest.mark.more_seeds
def test_the_seeds_reach_what_they_are_for() -> None:
    seen = SEEDS.end_well(COVERING)
    wanted = [f"fault {kind}" for kind in FAULT_KINDS]
    wanted += [
        "fenced",
        "lease expired",
        "lost as fenced",
        "machine was suspended",
        "WorkerMarkedSilent",
        f"ended at version {OLDEST_APPLIED}",
    ]
    assert [what for what in wanted if not seen[what]] == []
    assert seen[f"ended at version {newest()}"] >= len(COVERING) * 2 / 3


@pytest.mark.rotates("seed")
@pytest.mark.parametrize("seed", COVERING)
def test_the_covering_seeds_end_well_in_turn(seed):
    SEEDS.end_well([seed])


@in_turn(set(range(1, 31)) - set(COVERING), size=3)
def test_further_seeds_end_well(seeds):
    SEEDS.end_well(seeds)


@soaks
def test_many_other_seeds() -> None:
    SEEDS.soak()
