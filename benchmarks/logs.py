"""Measures the cost of log copies: tasks that print, on clusters with and without copies.

Both clusters have three servers and a worker, and run the chain in turns, while the other one is
idle. In a third variant each task uses a secret, so that its output is masked.

    python -m benchmarks.logs [--rounds 25]
"""

from __future__ import annotations

import argparse
import math
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple

from benchmarks.cluster import SERVERS, Team, run_to_end
from benchmarks.kv_grampus import Cluster
from benchmarks.node import cpu_seconds
from benchmarks.workflows import spread, timed
from grampus import Client
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.sdk.loading.load import Loaded
from grampus.worker.task_logs.log_sender import INTERVAL_S

#: Tasks of the chain, and lines that each prints.
CHAIN, LINES = 200, 50
#: Titles of the workflows that run on the cluster with copies.
VARIANTS = {"open": "copies", "masked": "copies, and each task has a secret"}
#: Limit of the additional time per task for copies and masks, as a part of the time without them.
MAX_COST = 0.05


class Turn(NamedTuple):
    """Wall time, and processor time of all servers and the worker, for each task in ms."""

    ms: float
    processor_ms: float


class PlainCluster(Cluster):
    """A cluster whose servers keep no copies of logs, so that the output is only at the worker."""

    def restart(self, number: int, *more: str) -> None:
        folder = self.processes.folder
        self.processes.start(
            number,
            [sys.executable, "-m", "benchmarks.logs", "server", "start",
             "--data", f"{folder}/{number}", "--listen", self.addresses[number],
             "--name", f"n{number}", *more],
            {"XDG_STATE_HOME": f"{folder}/state"},
        )  # fmt: skip


def run_plain_server() -> None:
    """Runs the command line of Grampus with a server that keeps no copies of logs."""
    from grampus.cli.main import main
    from grampus.processes import server

    server.ServerLogPeers = lambda replica, peers: None  # type: ignore[assignment, misc]
    main()


def processor_seconds(team: Team) -> float:
    """Returns the total processor time so far of all servers and the worker, in s."""
    return sum(cpu_seconds([team.processes.pid(number)]) for number in range(SERVERS + 1))


def printing_chain(name: str, env: dict[str, str]) -> Workflow:
    command = f"seq {LINES}"
    tasks = [Task("t0", Shell(command), env=env)]
    tasks += [Task(f"t{i}", Shell(command), env=env, after=(f"t{i - 1}",)) for i in range(1, CHAIN)]
    return Workflow(name, tuple(tasks))


def take_turn(team: Team, client: Client, workflow: str) -> Turn:
    """Measures a chain in the steady state.

    Output is copied up to `INTERVAL_S` after it was written, so a single chain would end before
    much of that work. Therefore unmeasured chains run for that long first: their copies fall into
    the measured time, and those of the other cluster are done."""
    steady_at = time.monotonic() + INTERVAL_S
    while time.monotonic() < steady_at:
        run_to_end(client, workflow)
    before = processor_seconds(team)
    took = timed(partial(run_to_end, client, workflow))
    return Turn(took / CHAIN * 1e3, (processor_seconds(team) - before) / CHAIN * 1e3)


def describe(turns: Sequence[Turn]) -> str:
    wall, processor = [each.ms for each in turns], [each.processor_ms for each in turns]
    return f"{spread(wall)} ms a task, {spread(processor)} ms of processors"


def main(argv: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(description="What copies of logs cost.")
    parser.add_argument("--rounds", type=int, default=25)
    options = parser.parse_args(argv)
    with ExitStack() as stack:
        teams = [begin(stack, has_copies) for has_copies in (False, True)]
        clients = [stack.enter_context(team.client()) for team in teams]
        for client in clients:
            client.secrets.put("token", "a value that tasks do not print")
            for workflow in (
                printing_chain("open", {}),
                printing_chain("masked", {"TOKEN": "{{ secrets.token }}"}),
            ):
                client.apply_loaded(Loaded(workflow, None, Path(__file__)))
                run_to_end(client, workflow.name)
        turns = {name: partial(take_turn, teams[1], clients[1], name) for name in VARIANTS}
        plain_turn = partial(take_turn, teams[0], clients[0], "open")
        plain = [plain_turn()]
        measured: dict[str, list[Turn]] = defaultdict(list)
        costs: dict[str, list[float]] = defaultdict(list)
        for _ in range(options.rounds):
            for name, turn in turns.items():
                measured[name].append(turn())
                plain.append(plain_turn())
                # The speed of a machine drifts, so a turn is compared with its two neighbours.
                without = statistics.mean(each.ms for each in plain[-2:])
                costs[name].append(measured[name][-1].ms / without - 1)
    print(f"output stays with the worker: {describe(plain)}")
    for name, title in VARIANTS.items():
        print(f"{title}: {describe(measured[name])}")
    for name, title in VARIANTS.items():
        more = costs[name]
        low, high = median_interval(more)
        verdict = "MISSED" if low > MAX_COST else "undecided, run more --rounds"
        print(
            f"{title}: costs {statistics.median(more):.1%}, with 95 % confidence {low:.1%} to"
            f" {high:.1%}; at most {MAX_COST:.0%}: {'holds' if high <= MAX_COST else verdict}"
        )


def median_interval(samples: Sequence[float]) -> tuple[float, float]:
    """Returns the 95 % confidence interval of the median, for any distribution (sign test).

    Fewer than six samples give no such interval; the result is then unbounded.
    """
    count = len(samples)
    ordered = [-math.inf, *sorted(samples), math.inf]
    tails = accumulate(math.comb(count, below) / 2**count for below in range(count + 1))
    rank = sum(tail <= 0.025 for tail in tails)
    return ordered[rank], ordered[-1 - rank]


def begin(stack: ExitStack, has_copies: bool) -> Team:
    """Returns a new cluster, which `stack` stops."""
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="grampus-bench-")))
    team = Team(folder)
    if not has_copies:
        team.cluster = PlainCluster(folder, SERVERS)
        team.processes = team.cluster.processes
    stack.callback(team.processes.stop)
    team.begin()
    return team


if __name__ == "__main__":
    if sys.argv[1:2] == ["server"]:
        run_plain_server()
    else:
        main(sys.argv[1:])
