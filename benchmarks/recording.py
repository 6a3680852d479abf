"""The processor time of a prediction, without recording and when every request is recorded.

It counts all processes of a node, until the records are stored. The model is the small tabular one
of `benchmarks.serving`, and the variants take turns. Needs `wrk`, and the extra [serving].

    python -m benchmarks.recording [--before PYTHON] [--rounds 5] [--seconds 5] [--clients 16]
"""

from __future__ import annotations

import argparse
import os
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from benchmarks.node import Running, running
from benchmarks.serving import Target, begin_load, spent, wait_until_answered, write_model
from grampus.sdk.service_declarations.model_service import model_service

#: A gateway writes its records after a second, and its server looks for them every five.
STORED_AFTER_S = 8


def serve(node: Running, model: Path, is_recorded: bool) -> Target:
    node.client.models.add("bench", model)
    node.client.apply(model_service("bench", "bench@1", record=is_recorded and {"size": "2G"}))
    service = node.client.service("bench")
    service.wait(120)
    url = f"{service.url}v2/models/bench/infer"
    target = Target(url, "v2", service.headers(), [node.process.pid])
    if reason := wait_until_answered(target, None):
        raise SystemExit(f"the model doesn't answer: {reason}")
    return target


def measure_round(targets: dict[str, Target], clients: int, seconds: int) -> dict[str, float]:
    """Returns the microseconds for a request."""
    before = {name: spent(each.pids) for name, each in targets.items()}
    counts = dict.fromkeys(targets, 0)
    for name in [*targets] * seconds:
        said, _ = begin_load(targets[name], clients, 1).communicate()
        count, failed = map(int, said.split()[-4:-2])
        if failed:
            raise SystemExit(f"{name}: {failed} of {count} requests failed")
        counts[name] += count
    time.sleep(STORED_AFTER_S)
    return {n: (spent(each.pids) - before[n]) / counts[n] * 1e6 for n, each in targets.items()}


def main(argv: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--before", metavar="PYTHON", help="has an earlier release installed")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--clients", type=int, default=16)
    options = parser.parse_args(argv)
    if not shutil.which("wrk"):
        print("not measured: it needs wrk")
        return
    os.environ["GRAMPUS_GATEWAY"] = "0"
    pythons = dict.fromkeys(("not recording", "recording"), sys.executable)
    pythons |= {"earlier release": options.before} if options.before else {}
    with ExitStack() as stack:
        model = write_model(Path(stack.enter_context(tempfile.TemporaryDirectory())))
        nodes = {n: stack.enter_context(running(warm=False, python=p)) for n, p in pythons.items()}
        targets = {name: serve(node, model, name == "recording") for name, node in nodes.items()}
        measure_round(targets, options.clients, 1)
        rounds = [
            measure_round(targets, options.clients, options.seconds) for _ in range(options.rounds)
        ]
        records = nodes["recording"].client.service("bench").records()
    for name in targets:
        cost = statistics.median(each[name] for each in rounds)
        ratios = sorted(each[name] / each["not recording"] for each in rounds)
        spread = f"{statistics.median(ratios):.2f} [{ratios[0]:.2f} to {ratios[-1]:.2f}]"
        print(f"{name:16} {cost:4.0f} us  {spread}")
    print(f"{records.stored:,} records in {records.size:,} bytes, {records.dropped:,} dropped")


if __name__ == "__main__":
    main(sys.argv[1:])
