"""Measures the CPU time of commands, the delay with which the end of a run is reported, and how
much longer a run takes while `run wait` watches it.

Commands run in turns, so that other load on the machine affects all of them equally. The result is
the CPU time that a command needs more than `python -c pass`.

    python -m benchmarks commands
"""

from __future__ import annotations

import os
import resource
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from benchmarks.node import Running, running
from benchmarks.workflows import fan_out
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.sdk.loading.load import Loaded

ROUNDS = 15
ENDS = 5
#: Tasks of the run that is watched, and time in s that `run wait` gets to start before it.
FAN_OUT, START_S = 2_000, 0.7
#: Arguments that run the program as a module, like the script that pip installs.
GRAMPUS = ("-m", "grampus.cli.main")
COMMANDS = {
    "python -c pass": ("-c", "pass"),
    "grampus --help": (*GRAMPUS, "--help"),
    "grampus run start --help": (*GRAMPUS, "run", "start", "--help"),
    "grampus run list": (*GRAMPUS, "run", "list"),
}


def cpu(arguments: Sequence[str], env: dict[str, str]) -> float:
    """Runs a command. Returns the CPU time in ms of its process and of the children for which it
    has waited."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([sys.executable, *arguments], env=env, stdout=subprocess.DEVNULL, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime) * 1e3


def told_after(node: Running, wait: Callable[[str], object]) -> float:
    """Returns the time in ms from the end of a run, according to the ledger, to the return of
    `wait`."""
    run = node.client.submit("short").id
    wait(run)
    now = time.time()
    ended = node.client.run(run).ended
    assert ended is not None
    return (now - ended.timestamp()) * 1e3


def fan_out_seconds(node: Running, env: dict[str, str], is_watched: bool) -> float:
    """Returns how long a fan-out takes according to the ledger, with or without `run wait`."""
    node.client.pause_workflow("fan_out")
    run = node.client.submit("fan_out").id
    arguments = (*GRAMPUS, "run", "wait", run) if is_watched else ("-c", "pass")
    quiet = subprocess.DEVNULL
    with subprocess.Popen([sys.executable, *arguments], env=env, stdout=quiet, stderr=quiet):
        time.sleep(START_S)
        node.client.resume_workflow("fan_out")
        ended = node.client.wait(run, timeout=60)
    assert ended.started is not None
    assert ended.ended is not None
    return (ended.ended - ended.started).total_seconds()


def watching_costs(node: Running, env: dict[str, str]) -> list[float]:
    """Returns for each round how much longer the watched run took, as a part of the other one."""
    node.client.apply_loaded(Loaded(fan_out(FAN_OUT), None, Path(__file__)))
    costs = []
    for number in range(ROUNDS):
        order = sorted((False, True), reverse=bool(number % 2))
        took = {is_watched: fan_out_seconds(node, env, is_watched) for is_watched in order}
        costs.append(took[True] / took[False] - 1)
    return costs


def main() -> None:
    workflow = Workflow("short", (Task("t", Shell("sleep 4")),))
    with running() as node:
        node.client.apply_loaded(Loaded(workflow, None, Path(__file__)))
        env = {**os.environ, "GRAMPUS_SERVER": node.url, "GRAMPUS_TOKEN": node.token}
        times: dict[str, list[float]] = {name: [] for name in COMMANDS}
        for _ in range(ROUNDS):
            for name, arguments in COMMANDS.items():
                times[name].append(cpu(arguments, env))
        ends = {
            "Client.wait": lambda run: node.client.wait(run),
            "grampus run wait": lambda run: subprocess.run(
                [sys.executable, *GRAMPUS, "run", "wait", run],
                env=env, check=True, capture_output=True,
            ),
        }  # fmt: skip
        told = {name: [told_after(node, wait) for _ in range(ENDS)] for name, wait in ends.items()}
        low, cost, high = statistics.quantiles(watching_costs(node, env), n=4)
    least = min(times["python -c pass"])
    print(f"CPU time, least and median of {ROUNDS} rounds; beyond `python -c pass` at least")
    for name, each in times.items():
        more = min(each) - least
        print(f"{name:26} {min(each):4.0f} {statistics.median(each):4.0f} ms  {more:+5.0f} ms")
    print("from the end of a run until it is told, median and most")
    for name, each in told.items():
        print(f"{name:26} {statistics.median(each):4.0f} {max(each):4.0f} ms")
    print(
        f"`run wait` costs a fan-out of {FAN_OUT} tasks {cost:.1%} of its time, in half of the"
        f" rounds {low:.1%} to {high:.1%}"
    )


if __name__ == "__main__":
    main()
