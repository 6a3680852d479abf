"""Simulation of runs that write partitions of one dataset, with the faults of `worker_fleet`.

As in `datasets`, every attempt appends its name to a file, here in each partition that it has.

`python -m tests.support.simulators.node.partitions --seed N` runs one seed.
"""

from __future__ import annotations

from pathlib import Path
from typing import IO

from grampus.datasets.index import read_index
from grampus.datasets.restore import read_file
from grampus.domain.workflow import DatasetWrite, Retry, Shell, Task, Workflow
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import ApplyWorkflow2, pack_definition
from grampus.ledger.runs.dataset_rows import latest_key
from grampus.ledger.runs.partition_rows import read_partitions
from grampus.ledger.versions import newest
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.storage.blob_store import LocalBlobStore
from grampus.worker.process.warden_messages import Launch
from tests.support.simulators.node.datasets import threads_in_lockstep
from tests.support.simulators.node.invariants.node import Execution, NodeInvariants
from tests.support.simulators.node.worker_fleet import WorkerFleet
from tests.support.simulators.world.seed_runner import Outcome, play, report

MODULE = "tests.support.simulators.node.partitions"
#: The dataset that each task writes, in a folder of that name.
DATASETS = {"t0": "a", "t1": "b"}
#: The runs `run1` to `run6` share three partitions.
_SELECTOR = "n={{ run.id[3:] | int % 3 }}"
_FILE = "writers"


def _partition_of(run: str) -> str:
    return f"n={int(run[3:]) % 3}"


class PartitionInvariants(NodeInvariants):
    """After each entry of the log, a partition has at most one live attempt, and its file has
    exactly the attempts whose success was accepted."""

    store: LocalBlobStore

    def on_applied(self, ledger: Ledger, new_events: list[object]) -> None:
        super().on_applied(ledger, new_events)
        db = ledger.database
        for index, name in enumerate(DATASETS.values()):
            live = db.query("SELECT run FROM attempt WHERE task = ? AND ended IS NULL", (index,))
            assert len({_partition_of(run) for (run,) in live}) == len(live), f"rivals: {live}"
            self.counts["parallel writers"] += len(live) > 1
            sql = "SELECT run, attempt FROM attempt WHERE task = ? AND state = 'SUCCEEDED'"
            accepted = [(_partition_of(run), f"{run}.{n}") for run, n in db.query(sql, (index,))]
            written = []
            for stored in read_partitions(db, latest_key(db, name, "")):
                files = read_index(stored.partition.content, self._fetch)
                data = b"".join(read_file(files, files.entries[_FILE.encode()], self._fetch))
                written += [(stored.name, line) for line in data.decode().split()]
            assert sorted(written) == sorted(accepted), f"{name} has {written}, not {accepted}"
            self.counts["shared partition"] += len(written) > 3

    def _fetch(self, hash: str) -> IO[bytes]:
        return self.store.path(hash).open("rb")


class Partitions(WorkerFleet):
    make_invariants = PartitionInvariants
    invariants: PartitionInvariants
    runs, fault_period_s, run_pause_s = 6, 60.0, 3.0
    durations = ((0.2, 4.0, 12.0),)
    leases = (10_000, 10_000, 15_000, None)

    def __init__(self, seed: int, folder: Path) -> None:
        super().__init__(seed, folder)
        self.disk.program_version = newest()
        self.invariants.store = LocalBlobStore(folder / "blobs")
        for machine in self.machines.values():
            machine.on_start = self._execute

    def run(self) -> None:
        with threads_in_lockstep():
            super().run()

    def _blob_handler(self, name: str) -> BlobHandler:
        return BlobHandler(self.invariants.store)

    def _execute(self, launch: Launch) -> None:
        me = Execution.of(launch.stem)
        folder = Path(launch.cwd, DATASETS[me.task], _partition_of(me.run))
        folder.mkdir(exist_ok=True)
        assert list(folder.parent.iterdir()) == [folder], f"{launch.stem} sees other partitions"
        with (folder / _FILE).open("a") as file:
            print(f"{me.run}.{me.attempt}", file=file)

    def _apply(self) -> None:
        if self.disk.ledger.apply_version < newest():
            self.world.call_after(1.0, self._apply)
            return
        tasks = tuple(
            Task(
                task, Shell("true"), writes={name: DatasetWrite(name, (_SELECTOR,))},
                retry=Retry(max=2), max_lost=100, lease=self.world.rng.choice(self.leases),
            )
            for task, name in DATASETS.items()
        )  # fmt: skip
        packed = pack_definition(Workflow("w", tasks, on_failure="continue").content())
        self._send(lambda: ApplyWorkflow2(self.world.now(), "w", newest(), packed), self._submit)

    def _check_end(self) -> None:
        super()._check_end()
        assert self.disk.ledger.database.query("SELECT name FROM partition_claim") == []


def run_seed(seed: int) -> Outcome:
    """Runs one seed until it ends or fails."""
    return play(Partitions, seed)


if __name__ == "__main__":
    raise SystemExit(report(MODULE, __doc__, run_seed))
