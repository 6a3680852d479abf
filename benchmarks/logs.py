"""Measures the cost of log copies and masks for a chain of tasks that print.

On one cluster the servers keep copies and each task uses a secret, so that its output is masked.
The other one has neither. Both have three servers and a worker, and run the chain in turns, while
the other one is idle.

    python -m benchmarks.logs [--rounds 25]
"""

from __future__ import annotations

import argparse
import math
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import accumulate, pairwise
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
#: Tasks of the chains before a measured one. Short ones keep the turns close together.
LEAD_IN_CHAIN = 100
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


def printing_chain(name: str, length: int, env: dict[str, str]) -> Workflow:
    action = Shell(f"seq {LINES}")
    tasks = [Task("t0", action, env=env)]
    tasks += [Task(f"t{i}", action, env=env, after=(f"t{i - 1}",)) for i in range(1, length)]
    return Workflow(name, tuple(tasks))


def take_turn(team: Team, client: Client) -> Turn:
    """Measures a chain in the steady state.

    Output is copied up to `INTERVAL_S` after it was written, so a single chain would end before
    much of that work. Therefore unmeasured chains run for that long first: their copies fall into
    the measured time, and those of the other cluster are done."""
    steady_at = time.monotonic() + INTERVAL_S
    while time.monotonic() < steady_at:
        run_to_end(client, "lead_in")
    before = processor_seconds(team)
    took = timed(partial(run_to_end, client, "measured"))
    return Turn(took / CHAIN * 1e3, (processor_seconds(team) - before) / CHAIN * 1e3)


def describe(turns: Sequence[Turn]) -> str:
    wall, processor = [each.ms for each in turns], [each.processor_ms for each in turns]
    return f"{spread(wall)} ms a task, {spread(processor)} ms of processors"


def main(argv: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(description="What copies of logs and masks cost.")
    parser.add_argument("--rounds", type=int, default=25, help="each takes 5 to 10 s")
    options = parser.parse_args(argv)
    with ExitStack() as stack:
        plain_turn, full_turn = (prepare_turn(stack, is_full) for is_full in (False, True))
        plain, full = [plain_turn()], list[Turn]()
        for number in range(options.rounds):
            if sys.stderr.isatty():
                print(f"round {number + 1} of {options.rounds}", end="\r", file=sys.stderr)
            full.append(full_turn())
            plain.append(plain_turn())
    print(f"output stays with the worker: {describe(plain)}")
    print(f"copies, and each task has a secret: {describe(full)}")
    # The speed of a machine drifts, so a turn is compared with its two neighbours.
    costs = [
        turn.ms / statistics.mean(each.ms for each in neighbours) - 1
        for turn, neighbours in zip(full, pairwise(plain), strict=True)
    ]
    low, high = median_interval(costs)
    verdict = "MISSED" if low > MAX_COST else "undecided, run more --rounds"
    print(
        f"copies and masks cost {statistics.median(costs):.1%}, with 95 % confidence {low:.1%} to"
        f" {high:.1%}; at most {MAX_COST:.0%}: {'holds' if high <= MAX_COST else verdict}"
    )


def prepare_turn(stack: ExitStack, is_full: bool) -> Callable[[], Turn]:
    """Starts a cluster, which `stack` stops, and returns the function that measures a turn on it.
    With `is_full` its servers keep copies, and each task has a secret."""
    team = begin(stack, has_copies=is_full)
    client = stack.enter_context(team.client())
    client.secrets.put("token", "a value that tasks do not print")
    env = {"TOKEN": "{{ secrets.token }}"} if is_full else {}
    for name, length in (("lead_in", LEAD_IN_CHAIN), ("measured", CHAIN)):
        client.apply_loaded(Loaded(printing_chain(name, length, env), None, Path(__file__)))
        run_to_end(client, name)
    return partial(take_turn, team, client)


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
