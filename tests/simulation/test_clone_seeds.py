"""Simulations of machines with cloned disks, and with equal or empty machine IDs."""

import pytest

from grampus.ledger.runs.apply import worker_sessions
from tests.simulation.play import Seeds, in_turn, soaks
from tests.support.simulators.node.clones import MODULE, run_seed

SEEDS = Seeds(run_seed, MODULE)
#: Together, these seeds contain every fault and rare event.
COVERING = (1, 2)


def test_a_clone_never_repeats_what_its_original_still_runs() -> None:
    seen = SEEDS.end_well(COVERING)
    assert all(seen[f"fault {kind}"] for kind in ("cloned disk", "cloned ID", "empty ID"))


@pytest.mark.teeth
def test_trusting_the_ids_is_noticed(monkeypatch) -> None:
    def trusts_the_ids(tx, old, command):
        return "it was started again" if command.clean and old.folder == command.folder else None

    monkeypatch.setattr(worker_sessions, "_why_ended", trusts_the_ids)
    with pytest.raises(
        (AssertionError, pytest.fail.Exception), match="is LOST, but its warden runs"
    ):
        Seeds(run_seed, MODULE).end_well([7])


@in_turn(set(range(1, 7)) - set(COVERING), size=1)
def test_further_seeds_end_well(seeds):
    SEEDS.end_well(seeds)


@soaks
def test_many_other_seeds() -> None:
    SEEDS.soak()
