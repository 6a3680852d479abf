"""Simulation of attempts that are old enough for their leases to grow, with the faults of
`worker_fleet`. One worker is of a release whose leases do not grow.

`python -m tests.support.simulators.node.long_jobs --seed N` runs one seed.
"""

from __future__ import annotations

from pathlib import Path

from grampus.ledger.versions import newest
from tests.support.simulators.node.worker_fleet import WorkerFleet
from tests.support.simulators.world.seed_runner import Outcome, play, report

MODULE = "tests.support.simulators.node.long_jobs"


class LongJobs(WorkerFleet):
    calm_s, fault_period_s, recovery_timeout_s, runs = 240.0, 400.0, 1_200.0, 3
    durations = ((600.0,),)
    leases = (None,)
    fault_durations = (9.0, 25.0, 35.0, 50.0, 110.0)

    def __init__(self, seed: int, folder: Path) -> None:
        super().__init__(seed, folder)
        self.disk.program_version = newest()

    def _end_faults(self) -> None:
        super()._end_faults()
        for machine in self.machines.values():
            machine.durations = (1.0,)


def run_seed(seed: int) -> Outcome:
    """Runs one seed until it ends or fails."""
    return play(LongJobs, seed)


if __name__ == "__main__":
    raise SystemExit(report(MODULE, __doc__, run_seed))
