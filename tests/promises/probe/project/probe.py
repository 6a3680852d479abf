"""The tasks of the probe. Each time that one runs, it adds a file to the folder $PROBE."""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import facts

CALLS = []


def report(found):
    name = f"{os.environ.get('GRAMPUS_RANK', '0')}-{time.monotonic_ns():020}"
    unfinished = Path(os.environ["PROBE"], name)
    unfinished.write_text(json.dumps(found))
    unfinished.rename(unfinished.with_suffix(".json"))


def _surroundings():
    folders = [Path(name) for name in ("deployed", "dataset") if os.path.isdir(name)]
    return facts.of_process() | {each.name: facts.of_tree(each) for each in folders}


def look():
    """It writes nothing in its folder, which would rule out the warmest start."""
    CALLS.append(None)
    start = "reuse" if len(CALLS) > 1 else facts.way_of_start()
    report(_surroundings() | {"machine": {"start": start}})


def work():
    folder = Path("dataset" if os.path.isdir("dataset") else "deployed")
    found = _surroundings() | {"machine": facts.of_machine(folder)}
    default = subprocess.getoutput("echo ${PYTHONPATH:-src}")
    report(found | {"default path": default, "operations": facts.of_operations(folder)})


def fail():
    work()
    sys.exit(3)


def rename():
    report({})
    os.rename("dataset/part", "dataset/claimed")


def stay():
    """Reports the signal that stops it."""
    found, stopping = _surroundings(), {signal.SIGTERM, signal.SIGINT, signal.SIGHUP}
    signal.pthread_sigmask(signal.SIG_BLOCK, stopping)
    report(found)
    report({"stopped by": signal.sigwait(stopping).name})


def draw():
    """Seeds the generators that a loaded model uses."""
    import random

    import numpy

    from grampus import models

    model, draws = models.load(os.environ["MODEL"]), []
    for _ in range(2):
        random.seed(0)
        numpy.random.seed(0)
        draws.append(str(model.predict({"x": [1.0]})))
    report({"seeds": {"draws": draws, "next": [random.random(), numpy.random.random()]}})


if __name__ == "__main__":
    globals()[sys.argv[1]]()
