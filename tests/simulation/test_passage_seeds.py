"""Workers whose connections a follower passes on. The fleet checks that no two attempts overlap."""

import pytest

from tests.simulation.play import Seeds
from tests.support.simulators.node.passages import MODULE, PassingFleet, run_seed
from tests.support.simulators.world.network import SimConnection
from tests.support.simulators.world.seed_runner import play

SEEDS = Seeds(run_seed, MODULE)


def test_no_two_attempts_overlap_when_passages_stall() -> None:
    seen = SEEDS.end_well(range(1, 4))
    wanted = ("passed on", "passage stalled", "fenced", "lease expired")
    assert [what for what in wanted if not seen[what]] == []


@pytest.mark.rotates("has_proxies")
@pytest.mark.parametrize("has_proxies", [False, True])
def test_a_worker_keeps_its_attempts_without_a_route_to_the_leader(monkeypatch, has_proxies):
    monkeypatch.setattr(SimConnection, "punctual_share", 1.0)

    class Fleet(PassingFleet):
        durations, fault_period_s, runs = ((60.0,),), 45.0, 1
        # Behind a proxy, the worker waits as long as for a busy leader.
        leases = (15_000 if has_proxies else 10_000,)

        def _schedule_faults(self):
            self.world.has_proxies = has_proxies
            self.world.run(8)
            assert self.invariants.running
            for worker in self.workers:
                self.cut(worker, "s1", 20)
            self.world.run(27)
            assert self.routes() == dict.fromkeys(self.workers, "server s2")
            self.world.run(42)
            assert self.routes() == dict.fromkeys(self.workers, "")
            assert not self.invariants.counts["fenced"]

    assert play(Fleet, 4).error == ""
