"""`python -m tests.soak.cluster --seed 1 --minutes 10`: everything at once on a cluster with TLS,
under partitions, stops and kills in an order that the seed chooses. It needs root and iptables.

Leases grow at their real pace, so the first five minutes have only short faults. The long outage
follows them, and all faults follow that. In the end, every server is replaced.
"""

from __future__ import annotations

import argparse
import random
import shutil
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.soak.cluster.checks import check_all
from tests.soak.cluster.faults import Faults
from tests.soak.cluster.setup import busy_cluster, skip_unless_root

#: A lease that the long outage does not end, in ms, and the age in s from which an attempt has it.
GROWN_MS, GROWN_AFTER_S = 65_000, 300


def play(faults: Faults, chance: random.Random, seconds: float) -> Counter[str]:
    counts: Counter[str] = Counter()
    began = time.monotonic()

    def do(fault: Callable[[], None]) -> None:
        print(f"{time.monotonic() - began:5.0f} s  {fault.__name__}", flush=True)
        faults.work.add_work()
        faults.work.add_failure()
        time.sleep(chance.uniform(0, 1))
        fault()
        faults.heal()
        counts[fault.__name__] += 1
        time.sleep(chance.uniform(1, 8))

    def do_until(end: float, *kinds: Callable[[], None]) -> None:
        left: list[Callable[[], None]] = []
        while time.monotonic() - began < end:
            left = left or chance.sample(kinds, len(kinds))
            do(left.pop())

    short = (
        faults.cut_leader_from_workers, faults.cut_leader_from_one_worker, faults.kill_leader,
        faults.stop_leader, faults.isolate_leader, faults.cut_leader_from_follower,
        faults.kill_worker, faults.kill_leader_and_name_server,
    )  # fmt: skip
    do_until(GROWN_AFTER_S, *short)
    faults.wait_for_grown_lease(GROWN_MS, GROWN_AFTER_S)
    for fault in (
        faults.kill_leader,
        faults.long_outage,
        faults.stop_worker,
        faults.kill_all_servers,
    ):
        do(fault)
    do_until(seconds, *short, faults.stop_worker, faults.kill_all_servers)
    do(faults.replace_all_servers)
    print("workers were passed on after", ", ".join(f"{each:.1f} s" for each in faults.detours))
    counts.update(check_all(faults.work))
    return counts


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.soak.cluster")
    parser.add_argument("--seed", type=int, default=random.randrange(10_000))
    parser.add_argument("--minutes", type=float, default=10.0, help="it takes at least 7")
    options = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="grampus-soak-"))
    print(f"seed {options.seed}; after a failure, the logs stay in {folder}", flush=True)
    try:
        with busy_cluster(folder, is_spread=True) as faults:
            counts = play(faults, random.Random(options.seed), 60 * options.minutes)
    except pytest.skip.Exception as reason:
        skip_unless_root(reason)
    else:
        for what, count in sorted(counts.items()):
            print(f"{count:6} {what}")
        print("all is well")
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
