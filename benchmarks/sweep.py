"""Times whole commands at two sizes, each beside a plain program that does the same work.

    python -m benchmarks.sweep [WORK ...] [--rounds 3] [--scale 1]

Each work runs at a tenth of its size and in full, on a new node with four slots, and takes turns
with its peer. Its input is made before the clock starts. Processor time covers the command, the
node and its tasks, without the node's idle load. If the last column is far above 10, the work
grows faster than its input. The works are in `sweep_works`. They need Polars and scikit-learn.

Other benchmarks time `deploy` (`deploy`), `model score` (`scoring`), the calls of a dynamic
workflow (`dynamic`), and keys, locks and registrations (`kv_api`).
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.node import COMPILED, Running, children_seconds, running, tree_seconds
from benchmarks.sweep_works import WORKS, Place, Work

#: Processes exit, and the node finishes writing, after a command has ended.
SETTLE_S = 0.3
IDLE_S = 1.0


class Times(NamedTuple):
    elapsed: float
    processor: float


class Stopwatch:
    def __init__(self, node: Running) -> None:
        self._pid = node.process.pid
        time.sleep(IDLE_S / 2)
        before = tree_seconds(self._pid)
        time.sleep(IDLE_S)
        self._idle_load = (tree_seconds(self._pid) - before) / IDLE_S

    def time(self, place: Place, command: str) -> Times:
        node, own, began = tree_seconds(self._pid), children_seconds(), time.perf_counter()
        place.run(command)
        elapsed, own = time.perf_counter() - began, children_seconds() - own
        if "grampus " not in command:
            return Times(elapsed, own)
        time.sleep(SETTLE_S)
        node = tree_seconds(self._pid) - node - self._idle_load * (elapsed + SETTLE_S)
        return Times(elapsed, own + max(node, 0))


def environment(node: Running, folder: Path) -> dict[str, str]:
    homes = {f"XDG_{kind}_HOME": f"{folder}/{kind}" for kind in ("STATE", "CONFIG", "DATA")}
    programs = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    server = {"GRAMPUS_SERVER": node.url, "GRAMPUS_TOKEN": node.token}
    return {**os.environ, **COMPILED, **homes, **programs, **server}


def measure(work: Work, size: int, rounds: int) -> tuple[Times, Times]:
    """Returns the medians of Grampus and of the peer."""
    ours, theirs = list[Times](), list[Times]()
    with tempfile.TemporaryDirectory(prefix="grampus-bench-") as root, running() as node:
        stopwatch = Stopwatch(node)
        for turn in range(rounds):
            place = Place(Path(root, f"round{turn}"), environment(node, Path(root)))
            place.folder.mkdir()
            sides = list(zip(work.prepare(place, size), (ours, theirs), strict=True))
            os.sync()
            for command, found in reversed(sides) if turn % 2 else sides:
                found.append(stopwatch.time(place, command))
            shutil.rmtree(place.folder)
    return medians(ours), medians(theirs)


def medians(rounds: list[Times]) -> Times:
    return Times(median(each.elapsed for each in rounds), median(each.processor for each in rounds))


def compared(ours: float, theirs: float) -> str:
    return f"{ours:8.2f}{theirs:7.2f}{ours / max(theirs, 0.001):7.1f}"


def sweep(work: Work, scale: float, rounds: int) -> None:
    print(f"{work.name}, beside {work.peer}")
    tenth = None
    for share in (0.1, 1):
        size = max(round(work.size * scale * share), 1)
        ours, theirs = measure(work, size, rounds)
        growth = "" if tenth is None else f"{ours.processor / tenth.processor:8.1f}"
        figures = compared(ours.elapsed, theirs.elapsed) + compared(
            ours.processor, theirs.processor
        )
        print(f"{size:>11,} {work.unit:8}{figures}{growth}", flush=True)
        tenth = ours


def main(arguments: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("works", nargs="*", metavar="WORK", help=", ".join(WORKS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1, help="multiplies every size")
    options = parser.parse_args(arguments)
    if unknown := set(options.works) - set(WORKS):
        parser.error(f"there is no work {', '.join(sorted(unknown))}; see --help")
    print(f"{'':20}{'elapsed, s':>22}{'processor time, s':>22}")
    print(f"{'':20}{' Grampus   peer  ratio' * 2}  growth")
    for name in options.works or WORKS:
        sweep(WORKS[name], options.scale, options.rounds)


if __name__ == "__main__":
    main(sys.argv[1:])
