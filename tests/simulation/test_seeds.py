"""Simulations of one node with faults, by seed. A failure prints the command that repeats it. `make
soak` runs other seeds for the given number of minutes.
"""

from __future__ import annotations

import pytest

from grampus.ledger.versions import OLDEST_APPLIED, newest
from tests.simulation.play import Seeds, in_turn, soaks
from tests.support.simulators.node.simulation import FAULT_KINDS, MODULE, run_seed

SEEDS = Seeds(run_seed, MODULE)
BATCH = 10


@pytest.mark.more_seeds
@pytest.mark.parametrize("first", [51, 61, 71])
def test_everything_ends_well_whatever_fails(first: int) -> None:
    SEEDS.end_well(range(first, first + BATCH))


def test_a_late_run_whose_task_timed_out_is_reported_once_for_its_duration() -> None:
    SEEDS.end_well([1798980226011])


def test_a_seed_is_one_history() -> None:
    SEEDS.is_one_history(7)


@pytest.mark.parametrize(
    ("seeds", "at_newest"),
    [
        ((4, 5, 6, 19, 22, 26, 28, 31, 36, 40), 4),
        pytest.param(range(1, 41), 30, marks=pytest.mark.more_seeds),
    ],
)
def test_the_seeds_reach_what_they_are_for(seeds, at_newest) -> None:
    seen = SEEDS.end_well(seeds)
    wanted = [f"fault {kind}" for kind in FAULT_KINDS]
    wanted += ["LOST", "CANCELLED", "FAILED", "TIMED_OUT", "SUCCEEDED", "outlived its worker"]
    wanted += ["tick run", "tick missed", "tick paused", "tick skipped"]
    wanted += [
        "RunCancelling",
        "RunDeleted",
        "RunRetried",
        "RunPaused",
        "WorkerSessionEnded",
        "trials",
        "RunLate",
        "flows",
        "TaskWork",
        "TaskCancelling",
        "upgraded",
        f"ended at version {OLDEST_APPLIED}",
    ]
    assert [what for what in wanted if not seen[what]] == []
    assert seen[f"ended at version {newest()}"] - seen["upgraded"] >= at_newest


@in_turn(range(41, 51), size=2)
def test_further_seeds_end_well(seeds):
    SEEDS.end_well(seeds)


@soaks
def test_many_other_seeds() -> None:
    SEEDS.soak()
