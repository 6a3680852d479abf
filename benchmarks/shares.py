"""Measures how two teams share the slots of a real node, without and with isolation.

    python -m benchmarks.shares [--seconds 40]

One team's tasks take 0.5 s, and the other's 10 s. Both always have more waiting. With isolation,
the short ones should get at least 40 % of the slot time, and a chain of 20 tasks of 0.2 s should
get past the long ones in under 15 s.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from grampus import Client

SLOTS, LONG_S, SHORT_S = 8, 10, 0.5


def measure(client: Client, folder: Path, seconds: float) -> float:
    """Returns the short tasks' part of the occupied slots, once the first long ones have ended."""
    runs = {}
    for team, length in (("long", LONG_S), ("short", SHORT_S)):
        task = f"{{map: {list(range(3000))}, shell: sleep {length}}}"
        (file := folder / f"{team}.yaml").write_text(f"workflow: {team}\ntasks: {{t: {task}}}")
        runs[team] = client.start(file).id
    time.sleep(LONG_S + 1)
    held, end = Counter[str](), time.monotonic() + seconds
    while time.monotonic() < end:
        for team, run in runs.items():
            held[team] += len(list(client.elements(run, "t", state="RUNNING")))
        time.sleep(0.3)
    for run in runs.values():
        client.cancel(run)
        client.wait(run, 60)
    return held["short"] / held.total()


def time_chain(client: Client, folder: Path) -> float:
    """Returns the seconds that a chain takes while long tasks fill all slots. Call it last."""
    steps = ["t0: {shell: sleep 0.2}"]
    steps += [f"t{n}: {{shell: sleep 0.2, after: t{n - 1}}}" for n in range(1, 20)]
    (file := folder / "chain.yaml").write_text(f"workflow: short\ntasks: {{{', '.join(steps)}}}")
    client.start(folder / "long.yaml")
    time.sleep(1)
    began = time.monotonic()
    assert client.wait(client.start(file), 300).state == "SUCCEEDED"
    return time.monotonic() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=40)
    seconds = parser.parse_args().seconds
    with tempfile.TemporaryDirectory() as folder:
        os.environ.update(GRAMPUS_DATA=f"{folder}/data", GRAMPUS_STATE=f"{folder}/state")
        up = [sys.executable, "-m", "grampus.cli.main", "up", "--listen=127.0.0.1:0"]
        with subprocess.Popen([*up, f"--slots={SLOTS}"], stdout=subprocess.PIPE, text=True) as node:
            try:
                url = node.stdout.readline().split()[1]
                token = Path(folder, "data/token").read_text().strip()
                with Client(url, token=token, timeout=60) as client:
                    for team in ("long", "short"):
                        client.users.add(team, "author", f"{team}*")
                    for mode in ("off", "on"):
                        client.set_isolation(mode)
                        share = measure(client, Path(folder), seconds)
                        print(f"isolation {mode}: the short tasks hold {share:.0%} of the slots")
                    print(f"isolation on: the chain takes {time_chain(client, Path(folder)):.1f} s")
            finally:
                node.terminate()


if __name__ == "__main__":
    main()
