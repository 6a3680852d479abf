"""Simulations of services, by seed. A failure prints the command that repeats it."""

from __future__ import annotations

import pytest

from tests.simulation.play import Seeds, soaks
from tests.support.simulators.node.service_fleet import MODULE, REQUEST_KINDS, run_seed

SEEDS = Seeds(run_seed, MODULE)
#: Together they have every kind of request.
FIXED = (2, 6, 22, 38)


@pytest.mark.teeth
def test_a_seed_is_one_history() -> None:
    SEEDS.is_one_history(FIXED[0])


def test_each_service_gets_its_replicas_and_their_keys_whatever_happens() -> None:
    seen = SEEDS.end_well(FIXED)
    wanted = [f"request {kind}" for kind in REQUEST_KINDS]
    wanted += [
        "EndpointChanged",
        "WorkerMarkedSilent",
        "LOST",
        "fault worker",
        "fault usurp",
        "rejected version",
    ]
    assert [what for what in wanted if not seen[what]] == []


@soaks
def test_many_other_seeds() -> None:
    SEEDS.soak()
